package leader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Gate holds back the appends of clients while the cluster takes a consistent cut; see package cut. Commits, reads and
// the leader's own appends continue.
type Gate interface {
	// Closed reports whether appends must wait. If so, the driver calls OnGateOpen once they may continue.
	Closed() bool
	// ReadOnly reports whether appends must be rejected instead.
	ReadOnly() bool
}

// isStopped reports whether a is rejected because the cluster is read-only. An append that was acknowledged before it committed is not.
func (r *Leader) isStopped(a *Append) bool {
	return r.cfg.Gate != nil && r.cfg.Gate.ReadOnly() && !a.acked
}

// passesGate reports whether appends may go to the log. Once it has returned false, it does so until OnGateOpen, so that
// no append overtakes those that wait.
func (r *Leader) passesGate() bool {
	r.held = r.held || r.cfg.Gate != nil && r.cfg.Gate.Closed()
	return !r.held
}

// hold queues an append behind the gate. A hold is short and must not fail any request, so the queue budget does not
// limit it. The servers limit the requests in flight.
func (r *Leader) hold(a Append) {
	r.cfg.QueueBudget.add(a.Size())
	r.queue = append(r.queue, a)
}

// OnGateOpen submits the appends that have waited for the gate, in order.
func (r *Leader) OnGateOpen() {
	r.held = false
	r.submitQueued()
}

// Position is a committed end of a range's log.
type Position struct {
	Segment ident.SegmentID
	End     ident.Offset
}

// Before reports whether p precedes q in one range, or in the ranges of one partition.
func (p Position) Before(q Position) bool {
	return p.Segment < q.Segment || p.Segment == q.Segment && p.End < q.End
}

// LastCommit returns the last segment that this process has served, and the end of what it has committed there. It
// remains valid after the process has lost leadership, and is zero if the process has never led the range.
func (r *Leader) LastCommit() Position { return r.lastCommit }

// AwaitAcknowledged reports whether appends were acknowledged beyond LastCommit, which a topic with ack=primary allows. If
// so, it calls done later with the position after them, or with an error if they did not commit.
func (r *Leader) AwaitAcknowledged(done func(Position, error)) bool {
	if len(r.pending) == 0 || r.cfg.Env.Topic().Settings.Ack != catalog.AckPrimary {
		return false
	}
	end := Position{r.lastCommit.Segment, r.log.Tail().End}
	r.addPending(&pending{a: r.internalAppend(func(err error) { done(end, err) }), needsQuorum: true})
	return true
}
