package node

import (
	"cmp"
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/rewrite"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// newRepairer returns the background job that fetches missing and damaged segments from other nodes.
func (b *Broker) newRepairer() *repair.Repairer {
	ask := func(ctx context.Context, store ident.StoreID) ([]byte, error) {
		_, list, err := rpc.MissingSegments.CallForPayload(ctx, b.rpc, store, &peerpb.Done{})
		return list, err
	}
	r := repair.New(repair.Config{
		Self: b.owner.Store, Store: b.store, Control: b.control, Members: b.members, Propose: b.Topics.Propose, Forget: b.replicas.Forget,
		Ask: ask, Stream: b.Topics.Stream, Interval: b.cfg.MaintenanceInterval, Log: b.log,
	})
	gauge := func(name, help string, f func() float64) {
		b.cfg.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, f))
	}
	gauge("quire_missing_copies",
		"Number of sealed segments assigned to this node that it has yet to copy from other replicas.", func() float64 {
			segments, _ := r.Backlog()
			return float64(segments)
		})
	gauge("quire_missing_copies_bytes", "Total size of the sealed segments that this node has yet to copy, in bytes.", func() float64 {
		_, bytes := r.Backlog()
		return float64(bytes)
	})
	rpc.MissingSegments.HandleWithPayload(b.rpc, func(ctx context.Context, _ *peerpb.Done) (*peerpb.Done, []byte, error) {
		// Sync first, so that the response covers every segment that the caller knows of.
		if err := b.control.Barrier(ctx); err != nil {
			return nil, nil, err
		}
		return &peerpb.Done{}, r.EncodeMissing(), nil
	})
	rpc.CopyReplacement.Handle(b.rpc, r.CopyReplacement)
	return r
}

// newRewriter returns the background job that compacts partitions and removes erased keys from logs.
func (b *Broker) newRewriter() *rewrite.Rewriter {
	limits := b.cfg.Rewrite
	limits.MapBytes = cmp.Or(limits.MapBytes, b.cfg.Memory.Compaction)
	return rewrite.New(rewrite.Config{
		Limits: limits, Self: b.owner.Store, Store: b.store, Control: b.control, Topics: b.Topics, Members: b.members, Clock: b.clock,
		RPC: b.rpc, Interval: b.cfg.MaintenanceInterval, Log: b.log, Registry: b.cfg.Registry,
	})
}
