package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// OnStateChange handles a change of this process's leadership state.
func (r *Leader) OnStateChange(s quorum.State, why quorum.StepDownReason) {
	r.open = false
	r.returned = 0
	switch s {
	case quorum.Serving:
		r.startServing()
	case quorum.Idle:
		r.stepDown(why)
	case quorum.Ended:
		r.work.Refresh = true
	case quorum.Stopped:
		r.producers, r.keys = nil, nil
		r.failQueued(r.cfg.Env.Failure())
	}
	r.work.StateChanged = true
}

// startServing starts appending to a newly opened segment. It keeps the in-memory state if that is still valid,
// and otherwise requests a recovery first.
func (r *Leader) startServing() {
	r.first = 0
	if open, committed, ok := r.log.Committed(); ok {
		r.lastCommit = Position{open.ID, committed.End}
	}
	r.beginSegment()
	if r.inherited != 0 && r.inherited != r.log.Epoch() && !r.breaks(ruleParentOwner) {
		r.producers, r.keys = nil, nil
	}
	r.inherited = 0
	if r.producers == nil || r.keys == nil && r.cfg.Env.Topic().ReadByKey() {
		r.work.Recover = r.log.Epoch()
		return
	}
	r.rollBack(r.log.Tail().End)
	r.resume()
}

// Recovered delivers the result of a recovery for an epoch. If the recovery failed, it fails the queued appends
// and returns false, and the driver must retry. Resigning instead would trigger an immediate new election, each
// one adding an epoch and a segment, until the other stores accept no more segments.
func (r *Leader) Recovered(epoch ident.Epoch, known RecoveredState, err error) bool {
	switch {
	case r.log.State() != quorum.Serving || r.log.Epoch() != epoch || r.ended != nil:
	case err != nil:
		r.failQueued(err)
		return false
	case known.Keys != nil && r.latestCatalogRange().Epoch > epoch:
		// This process became leader based on an outdated catalog entry, and the recovery has read a newer one.
		// The recovered key index includes records of later leaders, so this process must resign.
		r.log.Resign()
	default:
		r.txns = txnState{}
		r.clock = timeofday.LogClock{} // another leader may have appended
		r.producers, r.keys = known.Producers, known.Keys
		r.resume()
	}
	return true
}

// resume opens the range for appends and submits the queued ones in order.
func (r *Leader) resume() {
	r.snapshot, r.end = snapshot{}, r.log.Tail().End
	if err := r.beginKeys(); err != nil {
		r.cfg.Env.Fault("failed to start the range's key index", err)
		r.reloadState()
		return
	}
	r.open = true
	r.submitQueued()
	r.EnsureSnapshot()
	r.CheckDurability()
}

// submitQueued appends the queued appends in order, if the range and the gate are open.
func (r *Leader) submitQueued() {
	if !r.open || len(r.queue) > 0 && !r.passesGate() {
		return
	}
	for _, a := range r.drainQueue() {
		if r.isStopped(&a) {
			r.complete(&a, Result{}, catalog.ErrReadOnly)
			continue
		}
		if r.open && r.tryAppend(&a) {
			continue
		}
		r.open = false
		r.cfg.QueueBudget.add(a.Size())
		r.queue = append(r.queue, a)
	}
}

// reloadState discards the in-memory state and recovers it from the log once no append is pending. A key index
// can be rebuilt only from sealed segments. If the range has one, the leader therefore resigns, so that the
// next election seals the open segment.
func (r *Leader) reloadState() {
	keyed := r.keys != nil
	r.producers, r.keys = nil, nil
	r.quiesce(func() {
		if keyed {
			r.log.Resign()
			return
		}
		r.work.Recover = r.log.Epoch()
	})
}

// stepDown discards the leader's state after it has lost leadership. Pending appends are kept until their
// outcome is known.
func (r *Leader) stepDown(why quorum.StepDownReason) {
	switch why {
	case quorum.NoSpace:
		r.yieldUntil = r.cfg.Env.Elapsed().Add(diskFullBackoff)
		r.work.Yield = true
	case quorum.Deposed, quorum.Transferred:
		r.yieldUntil = r.cfg.Env.Elapsed().Add(deposedBackoff)
	}
	r.producers, r.keys, r.onDrained, r.ending = nil, nil, nil, nil
	r.orphaned = append(r.orphaned, r.pending...)
	r.pending, r.pendingBuf = nil, nil
	r.work.Retry = r.work.Retry || len(r.orphaned) > 0 // so that they time out
	switch {
	case len(r.queue) == 0:
	case why == quorum.Transferred:
		r.DispatchQueued() // the new leader is already known
	default:
		// Retry after a delay: an immediate election would use the same view of the catalog, which may be
		// stale.
		r.work.Retry = true
	}
}

// OnQuorumLost is called when a majority of the replicas has not responded for a long time (R1). It asks for
// another store to take over, and starts the retry timer so that waiting appends time out.
func (r *Leader) OnQuorumLost() { r.work.Yield, r.work.Retry = true, true }

// quiesce stops new appends and runs the callback once all pending ones have completed. New appends are queued
// until the range resumes.
func (r *Leader) quiesce(do func()) {
	r.open = false
	if len(r.pending) == 0 {
		do()
		return
	}
	r.onDrained = do
}

// Close stops accepting appends and fails the queued ones with err. Appends already in the log complete when
// the store closes.
func (r *Leader) Close(err error) {
	r.ended, r.open = err, false
	r.failQueued(err)
}

// End shuts the range down because its topic was deleted, the store failed or the broker closed. All
// outstanding appends fail with err.
func (r *Leader) End(err error) {
	r.Close(err)
	for _, list := range []pendingQueue{r.pending, r.orphaned} {
		for i := range list {
			r.completePending(&list[i], err)
		}
	}
	r.pending, r.orphaned = nil, nil
	r.log.Resign()
	r.work.StateChanged = true
}
