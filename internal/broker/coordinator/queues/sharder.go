package queues

import (
	"context"
	"encoding/binary"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// sharder divides a busy queue into shards, or parts, by key range (decision 031). Each part is a session like an unsharded
// queue. All parts use the same key, but each part number has its own state store, whose leader serves the part.
type sharder struct {
	q     *instance
	meter rq.Meter
	// running is true while the queue is being sharded. If parts is positive, the next write of the state splits the queue
	// into that many shards.
	running bool
	parts   int
}

// measure counts the records of a claim, and samples their keys, to decide whether the queue is busy enough to
// shard. The caller must hold q.mu.
func (sd *sharder) measure(leases []rq.Lease, out []*quirev1.QueueRecord) {
	if !sd.meter.Count(len(out)) {
		return
	}
	for i, r := range out {
		sd.meter.Sample(sd.q.state.SlotOfJob(leases[i].Place, hashOf(r.GetKey(), leases[i].Place)))
	}
}

// shardIfBusy starts sharding the queue in the background if its load is high and spread over enough keys. The
// caller must hold q.mu.
func (sd *sharder) shardIfBusy() {
	q := sd.q
	b := q.b
	if q.state.IsSharded() || sd.running || !sd.meter.Busy(q.now(), b.BusyQueueRate(), q.svc.cfg.BusyFor) {
		return
	}
	if q.state.IsLimited() { // one coordinator applies the limits more exactly than several
		return
	}
	parts := min(b.NodeCount(), rq.MaxParts)
	if !sd.meter.Spreads(parts) || !q.state.CanShard() || !q.canShardInOrder() {
		return
	}
	sd.running = true
	q.env.Go(func() {
		if err := sd.shard(parts); err != nil && q.env.Ctx.Err() == nil {
			q.env.Log.Warn("failed to shard busy queue", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		sd.running = false
	})
}

// shard splits the queue into shards with a single write, and then unloads it. The shards load their states,
// including the leases, as they would after a planned restart.
func (sd *sharder) shard(parts int) error {
	q := sd.q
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
	sd.parts = parts
	done := q.own.SaveLastTo(0) // backups and the other shards expect the first shard in the directory
	q.mu.Unlock()
	if err := q.own.AwaitSave(ctx, done); err != nil {
		return err
	}
	q.env.Log.Info("sharded busy queue", "topic", q.topic, "queue", q.name, "parts", parts)
	return nil
}

// encode shards the queue and appends the first shard's state to b. That state embeds the initial states
// of the other shards. The caller must hold q.mu.
func (sd *sharder) encode(b []byte) []byte {
	q := sd.q
	// Derive a random ID for this set of shards from two values that are already random.
	id := binary.LittleEndian.Uint64(q.receipts.nonce[:]) ^ q.own.Serial()
	cut, err := q.state.Shard(b, q.now(), q.b.Now(), q.receipts.nonce, id, sd.parts)
	if err != nil {
		q.env.Log.Error("failed to shard queue, leaving it unsharded", "topic", q.topic, "queue", q.name, "err", err)
		return q.state.Store(b, q.now(), q.b.Now())
	}
	return cut
}
