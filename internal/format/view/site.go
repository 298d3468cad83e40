package view

import (
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// ReadOnly describes whether the cluster rejects writes, and the progress of a switchover.
type ReadOnly struct {
	ReadOnly      bool   `json:"read_only"`
	Since         string `json:"since,omitempty"`
	Promoted      bool   `json:"promoted"`
	Resuming      bool   `json:"resuming"`
	Final         bool   `json:"final"`
	FinalManifest string `json:"final_manifest,omitempty"`
	WaitingFor    string `json:"waiting_for,omitempty"`
}

// ReadOnlyOf converts a response.
func ReadOnlyOf(m *quirev1.ReadOnlyResponse) ReadOnly {
	v := ReadOnly{m.ReadOnly, "", m.Promoted, m.Resuming, m.Final, m.FinalManifest, m.WaitingFor}
	if m.ReadOnly {
		v.Since = time.UnixMicro(m.SinceUs).UTC().Format(time.RFC3339)
	}
	return v
}
