package httpfront

import "github.com/quirelog/quire/internal/format/wire/quirev1"

// retentionRisk says that the backlog of a group or queue has used up most of a retention setting.
type retentionRisk struct {
	Setting string `json:"setting"`
	Limit   string `json:"limit"`
	Percent uint32 `json:"percent"`
}

func retentionRiskOf(r *quirev1.RetentionRisk) *retentionRisk {
	if r == nil {
		return nil
	}
	return &retentionRisk{r.Setting, r.Limit, r.Percent}
}

// queueChanges is the body of a request that changes a queue.
type queueChanges struct {
	Settings settingValues `json:"settings,omitempty"`
	// ClearMissed sets the queue's count of missed records to zero.
	ClearMissed bool `json:"clear_missed,omitempty"`
}
