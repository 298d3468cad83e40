package kv

import (
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/inflight"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/sequencer"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// groupBytes limits the size of the writes that are sent to a leader in one request, so that they fit into one
// log batch. Each write counts as its key and value plus opOverheadBytes.
const (
	groupBytes      = leader.KeyedBatchBytes
	opOverheadBytes = 32
)

// writeLimits applies to the groups that this broker has in flight for one range. The leader's limit on uncommitted
// bytes leaves room for sixteen such brokers.
var writeLimits = inflight.Limits{Free: 1, Spacing: time.Millisecond, MaxRequests: 64, MaxBytes: 2 << 20}

// writeQueue combines the writes for one range into groups.
//
// Several groups may be in flight, and a failover or split may reorder them. That is harmless, because a batch has
// operations in at most one of them, and different batches have no order.
type writeQueue struct {
	sender
	parts []batchPart
	// queued is the total size of parts.
	queued groupSize
	// sending is set while a goroutine runs send.
	sending bool
	// producers holds the idle producers. Each group in flight has one to itself, so the leader deduplicates its retries
	// whatever happens to the other groups.
	producers []*sequencer.Serial
}

// groupSize is the number of some operations, and the size that they count against groupBytes.
type groupSize struct{ ops, bytes int }

func (s groupSize) plus(other groupSize) groupSize {
	return groupSize{s.ops + other.ops, s.bytes + other.bytes}
}

func (s groupSize) fits() bool { return s.ops <= leader.MaxKeyOps && s.bytes <= groupBytes }

func sizeOf(ops []leader.KeyWrite) groupSize {
	size := groupSize{ops: len(ops)}
	for i := range ops {
		size.bytes += len(ops[i].Key) + len(ops[i].Value) + opOverheadBytes
	}
	return size
}

// batchPart is a run of the next operations of a batch, which are sent in one group.
type batchPart struct {
	batch *WriteBatch
	groupSize
}

// add queues the next operations of b, as many as belong to the range and fit into one group. The first operation or
// atomic group must be valid, and is queued whatever its size. The caller must call send.
func (q *writeQueue) add(b *WriteBatch) {
	part := batchPart{batch: b}
	for rest := b.Ops[len(b.Outcomes):]; len(rest) > 0; {
		ops := rest[:leader.GroupLen(rest)] // an atomic group is never divided
		size := part.plus(sizeOf(ops))
		if part.ops > 0 && (!size.fits() || b.topic.ActiveRange(keyspace.PositionOf(ops[0].Key)) != q.r || checkGroup(b.topic, ops) != nil) {
			break
		}
		part.groupSize, rest = size, rest[len(ops):]
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.parts, q.queued = append(q.parts, part), q.queued.plus(part.groupSize)
}

// writeGroup is a set of operations from several batches, which are sent to a range's leader in one request.
type writeGroup struct {
	leader.KeyBatch
	queue    *writeQueue
	parts    []batchPart
	request  inflight.Request
	producer *sequencer.Serial
}

// send sends the groups that are ready. If another call is doing so, it leaves them to that one. This avoids recursion
// when a group completes synchronously.
func (q *writeQueue) send() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.sending {
		return
	}
	for q.sending = true; len(q.parts) > 0 && q.ready(!q.queued.fits()); {
		g, ops := q.nextGroup()
		q.mu.Unlock()
		g.run(ops)
		q.mu.Lock()
	}
	q.sending = false
}

// nextGroup dequeues as many parts as fit into one request, and returns the number of their operations. The caller must
// hold q.mu.
func (q *writeQueue) nextGroup() (g *writeGroup, ops int) {
	n, size := 1, q.parts[0].groupSize
	for ; n < len(q.parts) && size.plus(q.parts[n].groupSize).fits(); n++ {
		size = size.plus(q.parts[n].groupSize)
	}
	g = &writeGroup{queue: q, parts: slices.Clone(q.parts[:n]), request: q.window.Start(q.now(), size.bytes)}
	q.parts, q.queued = slices.Delete(q.parts, 0, n), groupSize{q.queued.ops - size.ops, q.queued.bytes - size.bytes}
	if last := len(q.producers) - 1; last >= 0 {
		g.producer, q.producers = q.producers[last], q.producers[:last]
	} else {
		g.producer = new(sequencer.Serial)
	}
	return g, size.ops
}

// run submits the group, which has the given number of operations.
func (g *writeGroup) run(ops int) {
	r, manager := g.queue.r, g.queue.store.manager
	g.Ops = make([]leader.KeyWrite, 0, ops)
	for _, part := range g.parts {
		b := part.batch
		g.Ops, g.Began = append(g.Ops, b.Ops[len(b.Outcomes):][:part.ops]...), max(g.Began, b.began)
	}
	if manager.Elapsed() >= g.Began.Add(leader.AppendTimeout) {
		g.complete(slices.Repeat([]leader.KeyOutcome{{Err: manager.ExplainNoLeader(leader.ErrNoLeader)}}, ops))
		return
	}
	if !r.RemoteLeader().IsZero() {
		g.Number = g.producer.Next(ops)
	}
	g.Submit, g.Done = r.Topic().Append, g.complete
	g.Run()
}

// complete passes the outcomes of a finished group to the batches that its operations came from, and sends the next
// groups. The outcomes may cover only the first operations.
func (g *writeGroup) complete(outcomes []leader.KeyOutcome) {
	q, k, now := g.queue, g.queue.store, g.queue.store.manager.Elapsed()
	wake, cost := []*writeQueue{q}, 0
	for _, part := range g.parts {
		b, own := part.batch, outcomes[:min(part.ops, len(outcomes))]
		outcomes = outcomes[len(own):]
		for j := range own {
			cost += own[j].Stored + len(own[j].Bytes)
			if b.returned += len(own[j].Bytes); status.CodeOf(own[j].Err) != status.Unavailable {
				b.began = now
			}
		}
		if n := len(own); n > 0 && isTimeout(own[n-1].Err) {
			b.timedOut = append(b.timedOut, q)
		}
		b.Outcomes = append(b.Outcomes, own...)
		wake = k.advance(b, wake)
	}
	// The group counts until here, so that the batches that it has completed can share the next one.
	q.mu.Lock()
	q.window.Finish(time.Duration(now), g.request, cost)
	q.producers = append(q.producers, g.producer)
	q.mu.Unlock()
	for _, next := range wake {
		next.send()
	}
}

// isTimeout reports whether an operation timed out while waiting for a leader or a quorum. Appends retry unavailable
// errors until their deadline, so any such error counts, also as the cause of an unknown outcome.
func isTimeout(err error) bool {
	return err != nil && (errors.Is(err, &status.Error{Code: status.Unavailable}) || status.CodeOf(err) == status.NoQuorum)
}
