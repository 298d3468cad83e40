package leader

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// OnAppendResult handles the outcome of a replicated append, and of the responses that were waiting for it.
// Outcomes arrive in append order.
func (r *Leader) OnAppendResult(res quorum.Result) {
	p, resting, ok := r.pending.take(res.Token)
	current := ok
	if !ok {
		p, resting, ok = r.orphaned.take(res.Token)
	}
	if !ok {
		return
	}
	switch res.Outcome {
	case quorum.Committed:
		r.lastCommit.End = max(r.lastCommit.End, p.end)
		if r.keys != nil && current {
			r.keys.Commit(p.end, nil)
			if p.cache {
				r.cacheValues(p.batch)
			}
		}
		r.completePending(&p, nil)
		for i := range resting {
			r.completePending(&resting[i], resting[i].err)
		}
	case quorum.Returned:
		r.requeue(&p)
		for i := range resting {
			r.requeue(&resting[i])
		}
	case quorum.Dropped:
		r.reroute(&p)
		for i := range resting {
			r.reroute(&resting[i])
		}
	default:
		err := r.outcomeError(res)
		fail := func(p *pending) {
			if res.Outcome != quorum.Rejected || !r.retryWithReserve(p) {
				r.completePending(p, err)
			}
		}
		fail(&p)
		for i := range resting {
			fail(&resting[i])
		}
	}
	if len(r.pending) == 0 && r.onDrained != nil {
		do := r.onDrained
		r.onDrained = nil
		do()
	}
}

// completePending reports a request's outcome to its caller. The request is an append that was waiting to
// commit, or one whose response was waiting for earlier appends. It does nothing if the request has no
// callback.
func (r *Leader) completePending(p *pending, err error) {
	if p.a.Done == nil {
		return
	}
	if p.load && err == nil {
		r.work.Load = append(r.work.Load, p.a)
		return
	}
	if p.token != 0 {
		p.res.AppendTime = p.at
	}
	r.complete(&p.a, p.res, err)
}

// outcomeError returns the error for an append that the disk rejected or whose outcome is unknown. For a
// rejected append it also undoes the append's effects on the producer state and the key index.
func (r *Leader) outcomeError(res quorum.Result) error {
	if res.Outcome == quorum.Rejected {
		r.rollBack(res.Base)
		return r.diskFullError()
	}
	if r.log.State() == quorum.Stopped {
		return r.cfg.Env.Failure()
	}
	return status.New(status.Unknown,
		"the range lost its leader before the append was confirmed; it may or may not have been committed")
}

// requeue queues an append for a retry because its segment was sealed before it committed. The append is then
// validated again. To preserve order, it goes after other such retries and before all new appends. The batch is
// copied, because replication may still be sending the old bytes.
func (r *Leader) requeue(p *pending) {
	switch {
	case p.a.Done == nil:
		return // control batches are not retried, but written again when needed
	case p.a.Internal:
		r.completePending(p, ErrNoLeader) // the broker component that issued the append retries it
		return
	}
	if p.token != 0 {
		p.a = p.a.cloneForRetry()
	}
	if p.a.acked && p.a.sequenced != nil && p.a.Kind != AppendKeyOps {
		// This write was acknowledged before it committed and must now be retried. Meanwhile the producer may
		// have declared its sequence number complete or started a new session. Rolling back the log undoes
		// neither, so deduplication would discard the retry. Rebuild the deduplication state from the log
		// instead.
		r.producers = nil
	}
	retries, loads := p.a.retries(true), r.committedValues(p.read)
	for i := range retries {
		if p.a.acked {
			retries[i].Loads = loads
		}
		r.cfg.QueueBudget.add(retries[i].Size())
	}
	r.queue = slices.Insert(r.queue, r.returned, retries...)
	r.returned += len(retries)
}

// reroute passes an append that was dropped in a leader change to the driver, which retries it at the new
// leader. Its order is preserved only if it has producer sequence numbers.
func (r *Leader) reroute(p *pending) {
	switch {
	case p.a.Done == nil:
		return
	case p.a.Internal:
		r.completePending(p, ErrNoLeader) // the issuing component or the next leader repeats the append
		return
	}
	retry := p.a.cloneForRetry()
	r.work.Dropped = append(r.work.Dropped, retry.retries(false)...)
}

// rollBack undoes all state derived from the uncommitted records that were removed from the log, from the given
// offset on.
func (r *Leader) rollBack(from ident.Offset) {
	if from >= r.end || r.breaks(ruleDiscard) {
		return
	}
	if r.producers != nil {
		r.producers.Discard(from)
	}
	if r.keys != nil && !r.breaks(ruleKeyDiscard) {
		r.keys.Discard(from)
		r.keys.truncateMaps(r.cfg.Maps, from)
	}
	r.snapshot.written = r.snapshot.written && from >= r.snapshot.end
	r.end = from
	r.rollbacks++
}
