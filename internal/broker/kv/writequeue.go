package kv

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// addWrite queues a batch and reports whether the caller must call sendWrites.
func (q *rangeQueues) addWrite(b *WriteBatch) (wake bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writes = append(q.writes, b)
	wake, q.writing = !q.writing, true
	return wake
}

// groupBytes limits the size of the writes that are sent to a leader in one request, so that they fit into one
// log batch. Each write counts as its key and value plus opOverheadBytes.
const (
	groupBytes      = leader.KeyedBatchBytes
	opOverheadBytes = 32
)

// writeGroup is a set of operations that are sent to a range's leader in one request. They come from several
// batches: counts[i] consecutive operations from batches[i].
type writeGroup struct {
	leader.KeyBatch
	queue   *rangeQueues
	batches []*WriteBatch
	counts  []int
	// halfDone decides who sends the next group. Both sendWrites and complete set it when they are finished
	// with this group, and whichever comes second sends the next one. This avoids recursion when a group
	// completes synchronously.
	halfDone atomic.Bool
}

// sendWrites sends the queued writes to the range's leader, one request at a time. It returns when a request is
// left in flight, or marks the queue as idle if it is empty.
func (q *rangeQueues) sendWrites() {
	for g := q.nextGroup(); g != nil; g = q.nextGroup() {
		if !q.r.RemoteLeader().IsZero() {
			g.Number = q.sequence.Next(len(g.Ops))
		}
		g.Submit, g.Done = q.r.Topic().Append, g.complete
		if q.store.manager.Elapsed() < g.Began.Add(leader.AppendTimeout) {
			g.Run()
		} else {
			g.complete(slices.Repeat([]leader.KeyOutcome{{Err: q.store.manager.ExplainNoLeader(leader.ErrNoLeader)}}, len(g.Ops)))
		}
		if !g.halfDone.Swap(true) {
			return
		}
	}
}

// nextGroup dequeues as many write operations as fit into one request to the leader. It returns nil if there
// are none.
func (q *rangeQueues) nextGroup() *writeGroup {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.writing = len(q.writes) > 0; !q.writing {
		return nil
	}
	g, total, size := &writeGroup{queue: q, counts: make([]int, 0, min(len(q.writes), leader.MaxKeyOps))}, 0, 0
	for _, b := range q.writes {
		n := 0
		for rest := b.Ops[len(b.Outcomes):]; len(rest) > 0; {
			ops := rest[:leader.GroupLen(rest)] // an atomic group is never divided
			if n > 0 && (b.topic.ActiveRange(keyspace.PositionOf(ops[0].Key)) != q.r || q.store.checkGroup(b.topic, ops) != nil) {
				break
			}
			for i := range ops {
				size += len(ops[i].Key) + len(ops[i].Value) + opOverheadBytes
			}
			if (size > groupBytes || total+n+len(ops) > leader.MaxKeyOps) && total+n > 0 {
				break
			}
			n, rest = n+len(ops), rest[len(ops):]
		}
		if n == 0 {
			break
		}
		g.counts, g.Began, total = append(g.counts, n), max(g.Began, b.began), total+n
	}
	g.batches, q.writes = slices.Clone(q.writes[:len(g.counts)]), slices.Delete(q.writes, 0, len(g.counts))
	g.Ops = make([]leader.KeyWrite, 0, total)
	for i, b := range g.batches {
		g.Ops = append(g.Ops, b.Ops[len(b.Outcomes):][:g.counts[i]]...)
	}
	return g
}

// complete passes the outcomes of a finished write request to the batches that its operations came from, and
// sends the next request. The outcomes may cover only the first operations.
func (g *writeGroup) complete(outcomes []leader.KeyOutcome) {
	k, now := g.queue.store, g.queue.store.manager.Elapsed()
	var wake []*rangeQueues
	for i, b := range g.batches {
		own := outcomes[:min(g.counts[i], len(outcomes))]
		outcomes = outcomes[len(own):]
		if old := slices.IndexFunc(own, isOldLeader); old >= 0 {
			b.Outcomes = append(b.Outcomes, own[:old]...)
			k.emulate(b.topic, b.Ops[len(b.Outcomes):], func(rest []leader.KeyOutcome) {
				b.Outcomes = append(b.Outcomes, rest...)
				b.Done()
			})
			continue
		}
		for j := range own {
			if b.returned += len(own[j].Bytes); status.CodeOf(own[j].Err) != status.Unavailable {
				b.began = now
			}
		}
		if n := len(own); n > 0 && isTimeout(own[n-1].Err) {
			b.timedOut = append(b.timedOut, g.queue)
		}
		b.Outcomes = append(b.Outcomes, own...)
		wake = k.advance(b, wake)
	}
	for _, q := range wake {
		q.sendWrites()
	}
	if g.halfDone.Swap(true) {
		g.queue.sendWrites()
	}
}

func isOldLeader(out leader.KeyOutcome) bool {
	return out.Err != nil && errors.Is(out.Err, topics.ErrOldLeader)
}

// isTimeout reports whether an operation timed out while waiting for a leader or a quorum. Appends retry unavailable
// errors until their deadline, so any such error counts, also as the cause of an unknown outcome.
func isTimeout(err error) bool {
	return err != nil && (errors.Is(err, &status.Error{Code: status.Unavailable}) || status.CodeOf(err) == status.NoQuorum)
}
