package queues

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// balancer divides the limits of a sharded queue among its shards; see rq.Balancer.
type balancer struct {
	q      *instance
	shards *shardSet
	// core and running are guarded by q.mu.
	core    rq.Balancer
	running bool
}

// maintain rebalances in the background. The caller must hold q.mu.
func (b *balancer) maintain() {
	q := b.q
	if b.running || !b.canStep() {
		return
	}
	b.running = q.env.Go(func() {
		ctx, cancel := context.WithTimeout(q.env.Ctx, coord.Timeout)
		defer cancel()
		b.rebalance(ctx)
		q.mu.Lock()
		defer q.mu.Unlock()
		b.running = false
	})
}

// canStep reports whether this is the first shard of a limited queue, and all shards know their shares. The caller must hold
// q.mu.
func (b *balancer) canStep() bool {
	s := b.q.state
	return s.IsLimited() && s.IsSharded() && s.Number == 0 && !s.Pending
}

// rebalance makes the two steps that move a share. While a shard is unavailable, the others keep their shares.
func (b *balancer) rebalance(ctx context.Context) {
	if b.step(ctx) {
		b.step(ctx)
	}
}

// step reports whether it has changed the shares, and all shards have applied them.
func (b *balancer) step(ctx context.Context) bool {
	q := b.q
	q.mu.Lock()
	defer q.mu.Unlock()
	if !b.canStep() {
		return false
	}
	revision := q.state.Revision
	var others []*peerpb.QueuePartResponse
	var err error
	q.unlocked(func() { others, err = b.shards.callOthers(ctx, q.partRequest(peerpb.QueuePartRequest_KIND_USAGE)) })
	if err != nil || q.state.Revision != revision {
		return false
	}
	usage := []rq.Usage{q.state.Usage(q.now())}
	for _, o := range others {
		usage = append(usage, rq.Usage{Share: rq.Share{Leases: o.UsedLeases, Deliveries: o.UsedDeliveries}, Waiting: o.Waiting})
	}
	if !b.core.Rebalance(q.state, usage) {
		return false
	}
	q.notify()
	q.unlocked(func() { err = b.shards.publish(ctx) })
	return err == nil
}

// reportUsage answers the first shard's request for this shard's use of the limits.
func (b *balancer) reportUsage(ctx context.Context, out *peerpb.QueuePartResponse) error {
	q := b.q
	q.mu.Lock()
	u := q.state.Usage(q.now())
	q.mu.Unlock()
	out.UsedLeases, out.UsedDeliveries, out.Waiting = u.Leases, u.Deliveries, u.Waiting
	return q.own.ConfirmOwnership(ctx)
}
