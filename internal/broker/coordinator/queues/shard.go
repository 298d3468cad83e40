package queues

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// A busy queue is sharded into parts by key range (decision 031). Each part is a session like an unsharded
// queue. All parts use the same key, but each part number has its own state store, whose leader serves the part.
//
//	shard.go      when and how a queue is sharded
//	route.go      routing claims and settle requests to parts
//	firstpart.go  queue-wide operations, run by the first part
//	part.go       loading a part and serving requests from other brokers

// measure counts the records of a claim, and samples their keys, to decide whether the queue is busy enough to
// shard. The caller must hold q.mu.
func (q *queue) measure(leases []rq.Lease, out []*quirev1.QueueRecord) {
	if !q.meter.Count(len(out)) {
		return
	}
	for i, r := range out {
		q.meter.Sample(hashOf(r.GetKey(), leases[i].Place))
	}
}

// shardIfBusy starts sharding the queue in the background if its load is high and spread over enough keys. The
// caller must hold q.mu.
func (q *queue) shardIfBusy() {
	b := q.b
	if q.state.IsSharded() || q.sharding || !b.Level().Has(feature.ShardedQueues) || !q.meter.Busy(q.now(), b.BusyQueueRate(), q.svc.cfg.BusyFor) {
		return
	}
	parts := min(b.NodeCount(), rq.MaxParts)
	if !q.meter.Spreads(parts) || !q.state.CanShard() {
		return
	}
	q.sharding = true
	q.env.Go(func() {
		if err := q.shard(parts); err != nil && q.env.Ctx.Err() == nil {
			q.env.Log.Warn("failed to shard busy queue", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		q.sharding = false
	})
}

// shard splits the queue into shards with a single write, and then unloads it. The shards load their states,
// including the leases, as they would after a planned restart.
func (q *queue) shard(parts int) error {
	ctx, cancel := context.WithTimeout(q.env.Ctx, coord.Timeout)
	defer cancel()
	for number := range parts {
		if _, err := q.svc.dir.Store(ctx, number); err != nil {
			return err
		}
	}
	if q.own.StoreNumber > 0 {
		if err := q.svc.dir.CheckStores(ctx, q.key, 0); err != nil {
			return err
		}
	}
	if err := q.own.Drain(ctx); err == error(session.ErrMoveRefused) || err == error(coord.ErrNotCoordinator) {
		return nil // try later
	} else if err != nil {
		return err
	}
	q.mu.Lock()
	q.shardCount = parts
	done := q.own.SaveLastTo(0) // backups and the other shards expect the first shard in the directory
	q.mu.Unlock()
	if err := q.own.AwaitSave(ctx, done); err != nil {
		return err
	}
	q.env.Log.Info("sharded busy queue", "topic", q.topic, "queue", q.name, "parts", parts)
	return nil
}

// encodeSharded shards the queue and appends the first shard's state to b. That state embeds the initial states
// of the other shards. The caller must hold q.mu.
func (q *queue) encodeSharded(b []byte) []byte {
	// Derive a random ID for this set of shards from two values that are already random.
	id := binary.LittleEndian.Uint64(q.nonce[:]) ^ q.own.Serial()
	cut, err := q.state.Shard(b, q.now(), q.b.Now(), q.nonce, id, q.shardCount)
	if err != nil {
		q.env.Log.Error("failed to shard queue, leaving it unsharded", "topic", q.topic, "queue", q.name, "err", err)
		return q.state.Store(b, q.now(), q.b.Now(), feature.ShardedQueues.Level())
	}
	return cut
}

// Pinned implements session.Hooks. The shards of a queue have fixed stores.
func (q *queue) Pinned() bool { return q.state.IsSharded() }
