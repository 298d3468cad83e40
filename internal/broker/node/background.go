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
	loops := []func(context.Context){b.deduplication.Run, b.Vnodes.Run, b.balancer.Run, func(ctx context.Context) {
		select {
		case <-ctx.Done():
		case <-b.store.Done():
			b.Topics.FailRanges(b.store.Err())
		}
	}, func(ctx context.Context) {
		b.Topics.SummarizeTimes(ctx, func() func(context.Context) { return repair.Pacer(b.store) })
	}}
	if b.cluster != nil {
		loops = append(loops, b.repairer.Run, b.handover.Run)
	}
	if b.cfg.ScrubInterval > 0 {
		loops = append(loops, scrubber{b.store, b.cfg.ScrubInterval, b.cfg.ScrubRate, b.metrics, b.log}.run)
	}
	for _, loop := range loops {
		b.spawn(loop)
	}
	b.Coordinator.Start()
	b.Eraser.Start()
	if b.cluster != nil {
		b.cluster.Run()
	}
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
