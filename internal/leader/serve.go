package leader

import (
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
)

// Changed says that the range has become something else for this process.
func (r *Range) Changed(s quorum.State, why quorum.Why) {
	r.open = false
	r.returned = 0
	switch s {
	case quorum.Serving:
		r.begin()
	case quorum.Idle:
		r.stepDown(why)
	case quorum.Ended:
		r.work.Refresh = true
	case quorum.Stopped:
		r.producers, r.keys = nil, nil
		r.refuseWaiting(r.cfg.World.Failure())
	}
	r.work.Changed = true
}

// begin serves an open segment. What the range knows goes on, or is read from the log first.
func (r *Range) begin() {
	r.first = 0
	if r.inherited != 0 && r.inherited != r.log.Epoch() && !r.breaks(ruleParentOwner) {
		r.producers, r.keys = nil, nil
	}
	r.inherited = 0
	if r.producers == nil || r.keys == nil && r.cfg.World.Topic().ReadByKey() {
		r.work.Recover = r.log.Epoch()
		return
	}
	r.discard(r.log.Tail().End)
	r.resume()
}

// Recovered takes what was read from the log for an epoch, or answers what waits for it. It says
// whether that is all: else the log is to be read again. To resign would have this process claim
// the range again at once, each time with an epoch and a segment more, until the other stores take
// no more of them.
func (r *Range) Recovered(epoch ident.Epoch, known Known, err error) bool {
	switch {
	case r.log.State() != quorum.Serving || r.log.Epoch() != epoch || r.ended != nil:
	case err != nil:
		r.refuseWaiting(err)
		return false
	case known.Keys != nil && r.newest().Epoch > epoch:
		// The grant came from an old view of the catalog, and the recovery has used a newer one. The index
		// includes the records of later leaders, so this leader's open segment cannot continue it.
		r.log.Resign()
	default:
		r.producers, r.keys = known.Producers, known.Keys
		r.resume()
	}
	return true
}

// resume hands the log what waits.
func (r *Range) resume() {
	r.snapshot, r.end = snapshot{}, r.log.Tail().End
	if err := r.beginKeys(); err != nil {
		r.cfg.World.Fault("a range cannot be read by key", err)
		r.readAgain()
		return
	}
	r.open = true
	for _, a := range r.leaveWaiting() {
		if r.open && r.hand(&a) {
			continue
		}
		r.open = false
		r.cfg.Waiting.add(a.Size())
		r.waiting = append(r.waiting, a)
	}
	if r.open && !r.snapshot.written {
		// What is known shall not depend on the segments before any longer. If that
		// fails now, the next append tries again.
		_ = r.writeSnapshot(r.now())
	}
	r.CheckDurability()
}

// readAgain reads what the range knows from its log, when nothing is on its way there. The
// index of keys is read from sealed segments only, so that one gets a new open segment.
func (r *Range) readAgain() {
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

// stepDown is what a leader does that is none any more.
func (r *Range) stepDown(why quorum.Why) {
	switch why {
	case quorum.NoSpace:
		r.yield = r.cfg.World.Elapsed().Add(crowdedFor)
		r.work.Leave = true
	case quorum.Deposed, quorum.HandedOver:
		r.yield = r.cfg.World.Elapsed().Add(yieldFor)
	}
	r.producers, r.keys, r.whenIdle, r.ending = nil, nil, nil, nil
	r.former = append(r.former, r.pending...)
	r.pending, r.pendingRoom = nil, nil
	switch {
	case len(r.waiting) == 0:
	case why == quorum.HandedOver:
		r.Find() // the next one is known
	default:
		// Not at once: a view of the catalog that was too old would be that again.
		r.work.Retry = true
	}
}

// CutOff: no quorum has answered for long (R1). Who waits is not left waiting for ever.
func (r *Range) CutOff() { r.work.Leave, r.work.Retry = true, true }

// quiesce has do called when nothing is on its way to the log any more. Until the
// range becomes something else, appends wait.
func (r *Range) quiesce(do func()) {
	r.open = false
	if len(r.pending) == 0 {
		do()
		return
	}
	r.whenIdle = do
}

// Close takes no more appends, and refuses those that wait. What the log has is settled
// when the store is closed.
func (r *Range) Close(err error) {
	r.ended, r.open = err, false
	r.refuseWaiting(err)
}

// End ends the range: its topic was deleted, the store has failed, or the broker is
// closed. All that has no answer gets err.
func (r *Range) End(err error) {
	r.Close(err)
	for _, list := range []pendings{r.pending, r.former} {
		for i := range list {
			r.settle(&list[i], err)
		}
	}
	r.pending, r.former = nil, nil
	r.log.Resign()
	r.work.Changed = true
}
