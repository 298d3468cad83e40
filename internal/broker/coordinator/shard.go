package coordinator

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// A busy queue is sharded into parts by key range (decision 031). Each part is a session like an unsharded
// queue. All parts use the same key, but each part number has its own state store, whose leader serves the part.
//
//	shard.go      when and how a queue is sharded
//	placement.go  spreading the state stores over the brokers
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
	b := q.c.b
	if q.state.IsSharded() || q.sharding || !b.Level().Has(feature.ShardedQueues) || !q.meter.Busy(q.now(), b.BusyQueueRate(), q.c.cfg.BusyFor) {
		return
	}
	parts := min(b.NodeCount(), rq.MaxParts)
	if !q.meter.Spreads(parts) || !q.state.CanShard() {
		return
	}
	q.sharding = true
	q.c.tasks.Go(func() {
		if err := q.shard(parts); err != nil && q.c.ctx.Err() == nil {
			q.c.log.Warn("failed to shard busy queue", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		q.sharding = false
	})
}

// shard splits the queue into shards with a single write, and then unloads it. The shards load their states,
// including the leases, as they would after a planned restart.
func (q *queue) shard(parts int) error {
	ctx, cancel := context.WithTimeout(q.c.ctx, coordinatorTimeout)
	defer cancel()
	for number := range parts {
		if _, err := q.c.partStore(ctx, number); err != nil {
			return err
		}
	}
	if q.storeNumber > 0 {
		if err := q.checkStores(ctx, 0); err != nil {
			return err
		}
	}
	if err := q.drain(ctx); err == error(errMoveRefused) || err == error(errNotCoordinator) {
		return nil // try later
	} else if err != nil {
		return err
	}
	q.mu.Lock()
	q.shardCount = parts
	done := q.saveLastTo(0) // backups and the other shards expect the first shard in the directory
	q.mu.Unlock()
	if err := q.awaitSave(ctx, done); err != nil {
		return err
	}
	q.c.log.Info("sharded busy queue", "topic", q.topic, "queue", q.name, "parts", parts)
	return nil
}

// encodeSharded shards the queue and appends the first shard's state to b. That state embeds the initial states
// of the other shards. The caller must hold q.mu.
func (q *queue) encodeSharded(b []byte) []byte {
	// Derive a random ID for this set of shards from two values that are already random.
	id := binary.LittleEndian.Uint64(q.nonce[:]) ^ q.serial
	cut, err := q.state.Shard(b, q.now(), q.c.b.Now(), q.nonce, id, q.shardCount)
	if err != nil {
		q.c.log.Error("failed to shard queue, leaving it unsharded", "topic", q.topic, "queue", q.name, "err", err)
		return q.state.Store(b, q.now(), q.c.b.Now(), feature.ShardedQueues.Level())
	}
	return cut
}

// partStore returns the state store with the given number, and creates it if necessary. It returns the same pointer
// each time.
func (c *Coordinator) partStore(ctx context.Context, number int) (*statestore.Store, error) {
	if l := c.stores[number].Load(); l != nil {
		return l, nil
	}
	l, err := c.b.StateStore(ctx, statestore.StateTopics()[number])
	if err != nil {
		return nil, err
	}
	c.stores[number].CompareAndSwap(nil, l)
	return c.stores[number].Load(), nil
}
