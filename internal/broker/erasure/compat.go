package erasure

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
)

// enableKeyErasure returns not_supported unless all nodes can erase keys, and otherwise locks older ones out of the cluster for good.
func (e *Eraser) enableKeyErasure(ctx context.Context) error {
	return e.cfg.Topics.Enable(ctx, feature.EraseKeys, "erasing keys")
}
