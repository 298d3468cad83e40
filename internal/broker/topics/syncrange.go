package topics

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/leader"
)

// SyncRange blocks until this broker's view of a range includes every append acknowledged before the call. For
// a range that was split or merged, it only brings the catalog up to date.
func (t *Topic) SyncRange(ctx context.Context, id ident.RangeID) error {
	if t.Refresh(); t.b.cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	for asked := false; ; asked = true {
		for _, r := range t.ActiveRanges() {
			if r.id == id {
				return r.syncWatermark(ctx)
			}
		}
		if asked {
			return nil
		}
		if err := t.barrier(ctx); err != nil { // this broker may not know the range yet
			return err
		}
		t.Refresh()
	}
}
