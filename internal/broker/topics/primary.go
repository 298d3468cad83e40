package topics

import (
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// primary implements replica.Primary. The replica's events go straight to the leader state machine, and its unlocks
// and confirmed reads to the range.
type primary struct {
	*leader.Leader
	r *Range
}

// Release is called by the local replica, with the range lock held, just before it unlocks. It updates the idle
// state, starts the work that the leader state machine requested, and advances the high watermark. The returned
// function, if not nil, must be called after unlocking: it runs the callbacks of completed appends and wakes
// readers.
func (p primary) Release() func() {
	r := p.r
	r.maintenance.beforeUnlock()
	if w, some := r.leader.Work(); some {
		r.dispatchWork(&w)
	}
	r.memory.chargeProducers()
	answers := r.leader.Completions()
	news := r.view.updateFromLeader() // first, so that it covers the high watermark
	news = r.highWatermark.updateFromLeader(r.localReplica.Load()) || news
	if news {
		r.b.used.add(r.t)
		r.memory.measureKeys()
	}
	state := r.localReplica.Load().State()
	if serving := state == quorum.Serving || state == quorum.Frozen; serving != r.serving.Load() {
		r.serving.Store(serving)
		news = news || !serving // waiting readers must start to watch the next leader
	}
	if len(answers) == 0 && !news {
		return nil
	}
	r.t.noteWrite()
	r.CountRequests(requestsIn(answers))
	return func() {
		now := r.b.replicas.Now()
		for i := range answers {
			r.b.completeAppend(&answers[i], now, r.t)
		}
		leader.RecycleCompletions(answers)
		if news {
			r.t.log.Notifier.Notify()
		}
	}
}

// requestsIn returns the number of appends, counting each operation of a key batch.
func requestsIn(completed []leader.Completion) (n int) {
	for i := range completed {
		n += max(len(completed[i].Ops), 1)
	}
	return n
}

// Confirmed is called by the local replica with the result of a quorum check for a read.
func (p primary) Confirmed(read quorum.Read) { p.r.highWatermark.completeRead(read) }

// dispatchWork starts the work that the leader state machine requested. Anything that can block runs in another
// goroutine. The caller must hold the range lock.
func (r *Range) dispatchWork(w *leader.Work) {
	if w.StateChanged && r.stateChanged != nil {
		close(r.stateChanged)
		r.stateChanged = nil
	}
	if w.Recover != 0 {
		r.recover(w.Recover)
	}
	if w.ProbeControlPlane && !r.b.Spawn(r.probeControlPlane) {
		r.leader.OnControlPlaneProbe(false)
	}
	if w.Refresh {
		r.b.refreshLater(r.t)
	}
	if w.Retry {
		r.b.retries.waiting.add(r)
	}
	if w.Yield {
		r.abdicate()
	}
	for i := range w.Forward {
		r.forward(w.Forward[i].To, w.Forward[i].Append)
	}
	for _, a := range w.Load {
		r.b.continueAppend(&a, func() { r.loadValues(a) })
	}
	for _, a := range w.Dropped {
		r.b.continueAppend(&a, func() { r.retryAppend(a) })
	}
}

// probeControlPlane checks whether the control plane is reachable and passes the result to the leader state
// machine.
func (r *Range) probeControlPlane() {
	err := r.t.barrier(r.b.ctx)
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.OnControlPlaneProbe(err == nil)
}
