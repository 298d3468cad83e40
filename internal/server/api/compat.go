package api

import (
	"cmp"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// Supports reports whether all nodes of the cluster have a feature of the Kafka port.
func (k Kafka) Supports(f feature.Feature) bool { return k.s.backend.State.Level().Has(f) }

// SupportsSCRAM reports whether all nodes accept SCRAM, and keep the verifiers of an identity that they change.
func (s *Service) SupportsSCRAM() bool { return s.cfg.Backend.State.Level().Has(feature.SCRAM) }

// nameDelayForOlderNodes turns the default delay of a nack into a named one if the queue's coordinator might ignore it.
func (q Queues) nameDelayForOlderNodes(req *quirev1.SettleRequest) {
	if req.Verdict == quirev1.SettleRequest_VERDICT_NACK && req.DefaultDelayMs > 0 && !q.s.backend.State.Level().Has(feature.RetryDelays) {
		req.DelayMs, req.DefaultDelayMs = cmp.Or(req.DelayMs, req.DefaultDelayMs), 0
	}
}

// reportsDuplicates reports whether the leader of every range says which records of a batch were duplicates.
func (l Log) reportsDuplicates() bool { return l.s.backend.State.Level().Has(feature.DuplicateFlags) }

// requireSkippedOffsets returns not_supported unless all nodes can append a batch that leaves offsets without a record.
func (s *Session) requireSkippedOffsets() error {
	return s.backend.State.Level().Require(feature.SkippedOffsets, "keeping the offsets of copied records")
}
