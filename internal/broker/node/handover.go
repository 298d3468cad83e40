package node

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// maxConcurrentTransfers limits the number of leadership transfers in flight.
const maxConcurrentTransfers = 32

// HandOver transfers this node's ranges, groups and queues to other nodes before a shutdown. This avoids the
// delay of failure detection: appends wait for only one catalog command. Ranges that no other node can lead
// stay here.
func (b *Broker) HandOver(ctx context.Context) {
	if h := b.coordinator.Load(); h != nil {
		h.HandOver(ctx, b.transferAll)
	} else {
		b.transferAll(ctx)
	}
}

func (b *Broker) transferAll(ctx context.Context) {
	if b.cluster == nil {
		return
	}
	// Transfer internal topics first. They hold the state of groups and queues, on which many requests wait.
	var own, others []*topics.Range
	for _, r := range b.Topics.LedRanges() {
		if r.Topic().Info().Name.IsInternal() {
			own = append(own, r)
		} else {
			others = append(others, r)
		}
	}
	moved := b.transferRanges(ctx, own) + b.transferRanges(ctx, others)
	b.log.Info("transferred range leadership to other nodes", "ranges", moved, "left", len(own)+len(others)-moved)
}

// transferRanges transfers leadership of the ranges concurrently and returns how many were transferred.
func (b *Broker) transferRanges(ctx context.Context, ranges []*topics.Range) int {
	nodes := b.Topics.Nodes()
	var moved atomic.Int64
	var moving errgroup.Group
	moving.SetLimit(maxConcurrentTransfers)
	for _, r := range ranges {
		heir, ok := b.transferTarget(nodes, r)
		if !ok {
			continue
		}
		moving.Go(func() error {
			if err := r.TransferLeadership(ctx, heir); err != nil {
				b.log.Warn("failed to transfer leadership", "topic", r.Topic().Name(), "range", r.ID(), "err", err)
				return nil // continue with the other ranges
			}
			moved.Add(1)
			return nil
		})
	}
	_ = moving.Wait()
	return int(moved.Load())
}

// transferTarget chooses a live node with free disk space to take over a range. It returns false if there is
// none.
func (b *Broker) transferTarget(nodes []*catalog.Node, r *topics.Range) (heir catalog.Owner, any bool) {
	cr, ok := r.Topic().Info().Range(r.ID())
	if !ok {
		return heir, false
	}
	return planner.TransferTarget(nodes, func(s ident.StoreID) bool { return b.members.Alive(s) && !b.members.Full(s) }, cr)
}

// yieldInterval is how long a closing broker keeps leading the control plane if it is stuck, as on a hung disk. It no
// longer detects failures, so it would keep the other nodes from taking over its ranges.
const yieldInterval = 300 * time.Millisecond
