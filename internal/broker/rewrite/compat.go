package rewrite

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
)

// isSupported reports whether all nodes can read replacements. Until then, nothing is compacted or erased, and small segments stay.
func (w *Rewriter) isSupported() bool { return w.cfg.Topics.Level().Has(feature.Replacement) }

// enable locks the nodes that cannot read replacements out of the cluster for good.
func (w *Rewriter) enable(ctx context.Context) error {
	return w.cfg.Topics.Enable(ctx, feature.Replacement, "replacing segments")
}
