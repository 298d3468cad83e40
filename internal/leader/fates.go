package leader

import (
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/status"
)

// OnAppendResult handles the outcome of a replicated append, and of the responses that were waiting for it.
// Outcomes arrive in append order.
func (r *Range) Settled(res quorum.Result) {
	p, resting, ok := r.pending.take(res.Token)
	current := ok
	if !ok {
		p, resting, ok = r.former.take(res.Token)
	}
	if !ok {
		return
	}
	switch res.Fate {
	case quorum.Committed:
		if r.keys != nil && current {
			r.keys.Commit(p.end, nil)
		}
		r.settle(&p, nil)
		for i := range resting {
			r.settle(&resting[i], resting[i].err)
		}
	case quorum.Returned:
		r.back(&p)
		for i := range resting {
			r.back(&resting[i])
		}
	case quorum.Dropped:
		r.again(&p)
		for i := range resting {
			r.again(&resting[i])
		}
	default:
		err := r.unknown(res)
		r.settle(&p, err)
		for i := range resting {
			r.settle(&resting[i], err)
		}
	}
	if len(r.pending) == 0 && r.whenIdle != nil {
		do := r.whenIdle
		r.whenIdle = nil
		do()
	}
}

// completePending completes a pending entry, unless it has no callback.
func (r *Range) settle(p *pending, err error) {
	if p.a.Done == nil {
		return
	}
	if p.token != 0 {
		p.res.AppendTime = p.at
	}
	r.answer(&p.a, p.res, err)
}

// outcomeError returns the error for an append that the disk rejected or whose outcome is unknown. For a
// rejected append it also rolls back the derived state.
func (r *Range) unknown(res quorum.Result) error {
	if res.Fate == quorum.Refused {
		r.discard(res.Base)
		return r.noRoom()
	}
	if r.log.State() == quorum.Stopped {
		return r.cfg.World.Failure()
	}
	return status.New(status.Unknown, "the range has lost its leader before it was known whether the append is in the log")
}

// requeue puts an append that the log returned back in the queue, to be validated again. It goes after earlier
// returned appends and before all others, which preserves the order. The batch is copied, because replication
// may still be sending the old bytes.
func (r *Range) back(p *pending) {
	switch {
	case p.a.Done == nil:
		return // a control batch, which is regenerated if needed
	case p.a.Own:
		r.settle(p, ErrNoLeader) // the internal caller retries
		return
	}
	if p.token != 0 {
		p.a = p.a.anew()
	}
	r.cfg.Waiting.add(p.a.Size())
	r.waiting = append(r.waiting, Append{})
	copy(r.waiting[r.returned+1:], r.waiting[r.returned:])
	r.waiting[r.returned] = p.a
	r.returned++
}

// reroute passes a dropped append to the driver, which retries it at the new leader. Its order is preserved
// only if it has producer sequence numbers.
func (r *Range) again(p *pending) {
	switch {
	case p.a.Done == nil:
		return
	case p.a.Own:
		r.settle(p, ErrNoLeader) // the internal caller or the next leader redoes it
		return
	}
	r.work.Again = append(r.work.Again, p.a.anew())
}

// rollBack undoes all state derived from the records at and after from, which have left the log uncommitted.
func (r *Range) discard(from ident.Offset) {
	if from >= r.end || r.breaks(ruleDiscard) {
		return
	}
	if r.producers != nil {
		r.producers.Discard(from)
	}
	if r.keys != nil && !r.breaks(ruleKeyDiscard) {
		r.keys.Discard(from)
		r.keys.cut(r.cfg.Maps, from)
	}
	r.snapshot.written = r.snapshot.written && from >= r.snapshot.end
	r.end = from
	r.discards++
}
