package coordhost

import "github.com/quirelog/quire/internal/base/feature"

// canRecall reports whether all nodes serve rpc.RecallSessions. Without it, leases survive only the
// transfers that a store's leader starts while it can still write.
func (h *Host) canRecall() bool { return h.cfg.Members.Level().Has(feature.PlannedMoves) }
