package node

import (
	"context"
	"log/slog"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/storage"
)

// start starts the background loops, and then accepts connections from other nodes.
func (b *Broker) start() {
	b.spawn(b.deduplication.Run)
	b.spawn(func(ctx context.Context) {
		select {
		case <-ctx.Done():
		case <-b.store.Done():
			b.Topics.FailRanges(b.store.Err())
		}
	})
	if b.cfg.ScrubInterval > 0 {
		b.spawn(scrubber{b.store, b.cfg.ScrubInterval, b.cfg.ScrubRate, b.metrics, b.log}.run)
	}
	b.Coordinator.Start()
	b.tasks.Go(b.members.AfterCatchUp(b.ctx, b.startJobs))
	if b.cluster != nil {
		b.cluster.Run()
	}
}

// startJobs starts the background jobs that act on the catalog.
func (b *Broker) startJobs() {
	b.spawn(b.Vnodes.Run)
	b.spawn(b.takeover.Run)
	b.spawn(b.balancer.Run)
	b.spawn(b.rewriter.Run)
	b.spawn(func(ctx context.Context) { b.KafkaTxns.Sweep(ctx, b.topicsChanged) })
	b.spawn(func(ctx context.Context) {
		b.Topics.SummarizeTimes(ctx, func() func(context.Context) { return repair.Pacer(b.store) })
	})
	if b.cluster != nil {
		b.spawn(b.repairer.Run)
		b.spawn(b.handover.Run)
	}
	b.Eraser.Start()
}

// spawn runs f in a goroutine that Close cancels and waits for. It returns false if the broker is closed.
func (b *Broker) spawn(f func(context.Context)) bool {
	return b.tasks.Go(func() { f(b.ctx) })
}

// scrubber periodically verifies all stored data and reports corruption. In a cluster, a damaged sealed segment is
// restored from other nodes. On a single node it stays damaged, and reads of it return data_corrupt.
type scrubber struct {
	store    *storage.Store
	interval time.Duration
	rate     int64
	metrics  *metrics.Metrics
	log      *slog.Logger
}

func (s scrubber) run(ctx context.Context) {
	for tasks.Pause(ctx, s.interval); ctx.Err() == nil; tasks.Pause(ctx, s.interval) {
		_ = s.store.Scrub(ctx, s.rate, func(err error) {
			s.metrics.Damaged()
			s.log.Error("scrub found corrupt data", "err", err)
		})
	}
}
