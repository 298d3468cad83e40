package topics

import (
	"context"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
)

// CurrentRange returns when what is known of one range is at least as new as the call: all that was acknowledged
// before it is seen. Of a range that has ended the catalog says everything.
func (t *Topic) CurrentRange(ctx context.Context, id ident.RangeID) error {
	if t.Refresh(); t.b.cluster == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, CurrentLimit, leader.ErrNoLeader)
	defer cancel()
	for asked := false; ; asked = true {
		for _, r := range t.ActiveRanges() {
			if r.id == id {
				return r.current(ctx)
			}
		}
		if asked {
			return nil
		}
		if err := t.barrier(ctx); err != nil { // others may know of ranges that this broker does not
			return err
		}
		t.Refresh()
	}
}
