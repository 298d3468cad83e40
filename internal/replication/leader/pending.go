package leader

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// pending is an uncommitted append, or a response that must wait until the appends before it are committed
// (I13).
type pending struct {
	// token is an increasing ID that matches the append with its replication result. It is zero if this entry
	// is only a response that waits for earlier appends to commit.
	token     uint64
	base, end ident.Offset // offsets of the append
	batch     []byte
	a         Append // the request; zero for a control batch without a callback
	at        ident.Timestamp
	res       Result
	err       error
	// The cache flag is set if the batch's values go into the value cache when it commits. The load flag is set
	// if the append has no result yet, because the records that it needs must first be read from disk; see
	// Work.Load.
	cache, load bool
	// needsQuorum keeps a topic with ack=primary from completing the entry early.
	needsQuorum bool
	// read holds the existing values that the key operations have read, if the topic acknowledges writes before
	// they commit. A retry after a rollback reuses them. If it had to wait for the disk, later writes of the
	// same client would overtake it.
	read []Load
}

// pendingQueue holds, in log order, the uncommitted appends and the responses that wait for them to commit. The
// first entry is always an append.
type pendingQueue []pending

// take removes and returns the oldest uncommitted append, if it has the given token, along with the responses
// that were waiting only for it to commit.
func (f *pendingQueue) take(token uint64) (x pending, resting []pending, ok bool) {
	list := *f
	if len(list) == 0 || list[0].token != token {
		return x, nil, false
	}
	n := 1
	for n < len(list) && list[n].token == 0 {
		n++
	}
	x = list[0]
	if n > 1 {
		resting = slices.Clone(list[1:n])
	}
	clear(list[:n])
	*f = list[n:]
	return x, resting, true
}

// addPending appends p to r.pending. It reuses the backing array whenever the queue has drained.
func (r *Leader) addPending(p *pending) {
	if len(r.pending) == 0 {
		r.pending = r.pendingBuf
	}
	grows := len(r.pending) == cap(r.pending)
	if r.pending = append(r.pending, *p); grows {
		r.pendingBuf = r.pending[:0]
	}
}

// idleExpiryInterval is how often an idle range releases the message IDs that have expired.
const idleExpiryInterval = time.Minute

// Shrink releases memory that an idle range does not need. If the range still holds producers or message IDs,
// it returns the time at which to call it again, and otherwise zero.
func (r *Leader) Shrink() (again ident.Timestamp) {
	if len(r.pending) == 0 {
		r.pending, r.pendingBuf = nil, nil
	}
	if r.keys != nil {
		r.keys.scratch, r.keys.reader = draft{}, batch.Reader{}
	}
	if !r.open {
		return 0
	}
	r.updatePolicy()
	at := r.LogTime()
	next := r.producers.Expire(at)
	if next == 0 {
		return 0
	}
	return r.cfg.Env.Now().Add(max(next.Sub(at), idleExpiryInterval))
}

// DropIdleProducers frees the memory of the unnamed producers that have been idle for producers.CrowdedLifetime.
func (r *Leader) DropIdleProducers() {
	if r.open && r.producers != nil {
		r.producers.DropIdle(r.LogTime())
	}
}

// DropEndedState frees the state that a range kept for its children after a split or merge.
func (r *Leader) DropEndedState() {
	r.endedKeys = nil
	if r.onDrained == nil { // otherwise Thaw may resume the range, which then steps down and drops the state
		r.producers, r.open = nil, false
	}
}

// completeAfterCommit completes a request that appends nothing, once all appends before it are committed. If a
// test has disabled the given safety rule, it completes the request at once.
func (r *Leader) completeAfterCommit(p pending, unless rule) {
	if len(r.pending) == 0 || r.breaks(unless) {
		r.completePending(&p, p.err)
		return
	}
	r.addPending(&p)
}

// OnceCommitted calls done when everything appended so far is committed or has failed.
func (r *Leader) OnceCommitted(done func(error)) {
	r.completeAfterCommit(pending{a: r.internalAppend(done)}, ruleNone)
}

// internalAppend returns an Append without a batch that reports its outcome to done.
func (r *Leader) internalAppend(done func(error)) Append {
	return Append{Internal: true, Began: r.cfg.Env.Elapsed(), Done: func(_ Result, err error) { done(err) }}
}

// ackLocallyDurable acknowledges the appends that are durable on the leader's own store, for topics that do not
// wait for a quorum. Replication continues, and a failover may still lose them.
func (r *Leader) ackLocallyDurable() {
	own := r.log.LocalEnd()
	for i := range r.pending {
		p := &r.pending[i]
		if p.token != 0 && p.end > own {
			return
		}
		// A delivery always waits for a quorum, because the outbox entry is deleted once the delivery is acknowledged.
		if p.a.Done != nil && !p.a.acked && !p.load && !p.needsQuorum && p.a.Kind != AppendDelivery {
			early := *p
			// The append may still be retried after this early acknowledgement. The pending entry therefore
			// keeps the pooled memory, and needs its own copy of the key operations.
			early.a.sequenced, p.a.Ops = nil, appliedOps(p.a.Ops, p.res.Keys)
			p.a.Loads = nil
			r.completePending(&early, p.err)
			if p.a.acked = true; p.err != nil {
				p.a = Append{} // a rejection is final, so there is nothing to retry
			}
		}
	}
}
