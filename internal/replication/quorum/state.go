package quorum

import "fmt"

// State is the leadership state of a Range. There is no follower state, because a store acts as a follower at
// all times.
type State uint8

// The states.
const (
	// Idle means that this process is neither the leader nor a candidate.
	Idle State = iota
	// Fencing means that the candidate is waiting for a quorum of stores to promise that they will reject the
	// old leader.
	Fencing
	// Repairing means that the candidate is copying the longest replica of the open segment to a quorum.
	Repairing
	// Frozen means that a proposal to seal the open segment is pending.
	Frozen
	// Serving means that this process is the leader and accepts appends.
	Serving
	// Ended means that the range was split or merged.
	Ended
	// Stopped means that the store has failed.
	Stopped
)

func (s State) String() string {
	return [...]string{"idle", "fencing", "repairing", "frozen", "serving", "ended", "stopped"}[s]
}

// StepDownReason is the reason why a Range became idle, or was ended by another process.
type StepDownReason uint8

// The reasons.
const (
	// NoReason is reported for a state change in which the process did not step down.
	NoReason StepDownReason = iota
	// Deposed means that the catalog has another leader, or that too many stores reject this one.
	Deposed
	// Stale means that an election was based on an outdated catalog entry, or made no progress in copying the
	// open segment to a quorum.
	Stale
	// Resigned means that the driver called Resign.
	Resigned
	// NoSpace means that the leader's own store is full (R1).
	NoSpace
	// Transferred means that TransferLeadership succeeded.
	Transferred
)

// event triggers a transition between leadership states.
type event uint8

const (
	granted   event = iota // the catalog already grants the range to this process
	claimed                // the driver started an election
	fenced                 // a quorum has fenced the old leader
	repaired               // a quorum has all batches of the longest replica
	freezing               // the driver asked to seal the segment or end the range
	opened                 // the proposal opened the next segment
	ended                  // the range was split or merged
	deposed                // this process stepped down
	storeDied              // the store failed
)

// transition returns the state that follows s on event e. It panics on an invalid transition.
func (s State) transition(e event) State {
	switch {
	case e == storeDied:
		return Stopped
	case s == Stopped || s == Ended:
		return s
	case e == deposed:
		return Idle
	case e == ended:
		return Ended
	case s == Idle && e == granted:
		return Serving
	case s == Idle && e == claimed:
		return Fencing
	case s == Fencing && e == fenced:
		return Repairing
	case s == Repairing && e == repaired:
		return Frozen
	case s == Serving && e == freezing:
		return Frozen
	case s == Frozen && e == opened:
		return Serving
	}
	panic(fmt.Sprintf("quorum: unexpected event %d in state %v", e, s))
}

// changeState applies an event and reports any state change in the next Ready.
func (r *Range) changeState(e event, why StepDownReason) {
	next := r.state.transition(e)
	if next == r.state {
		return
	}
	r.state = next
	r.next.Changed, r.next.State, r.next.Reason = true, next, why
}
