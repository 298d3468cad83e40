package topics

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// RetentionUse returns how close retention is to deleting an unfinished record with the given append time.
func (t *Topic) RetentionUse(appended, now ident.Timestamp) planner.RetentionUse {
	info, open := t.Info(), uint64(0)
	for _, r := range info.Ranges {
		if r.Open != nil {
			open += t.highWatermarkOf(r).Bytes
		}
	}
	return planner.RetentionUseAt(info, appended, now, open)
}
