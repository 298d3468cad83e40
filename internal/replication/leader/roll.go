package leader

import (
	"math"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// RollReason is the reason for rolling the open segment.
type RollReason uint8

const (
	_ RollReason = iota
	// Full means that the segment is full or old, or that a better replica set is available.
	Full
	// Renew means that the next segment needs a new epoch. Either the topic's durability setting changed, or a
	// follower rejects the current epoch because it promised a higher one to a candidate that never became
	// leader.
	Renew
)

// RollSegment asks for the open segment to be sealed and a new one opened. A roll freezes the range, so it
// first has the driver check that the control plane is reachable; until it is, the segment keeps growing (R5).
// A single node skips the check.
func (r *Leader) RollSegment(why RollReason) {
	r.rollReason = max(r.rollReason, why)
	switch {
	case r.ended != nil || r.probing:
	case r.cfg.SingleNode:
		r.roll()
	default:
		r.probing, r.work.ProbeControlPlane = true, true
	}
}

// OnControlPlaneProbe tells the leader whether the control plane was reachable. If so, the requested segment
// roll proceeds.
func (r *Leader) OnControlPlaneProbe(ok bool) {
	if r.probing = false; ok {
		r.roll()
	}
}

// OnHigherPromise handles a follower that rejects this leader's appends because it has promised a higher epoch
// to a candidate. The leader rolls the segment to get a new epoch, which the follower accepts again, unless the
// catalog has granted the promised epoch to another process.
func (r *Leader) OnHigherPromise() { r.RollSegment(Renew) }

// CheckDurability rolls the open segment if the topic's durability has changed since it was opened.
func (r *Leader) CheckDurability() {
	if open, _, serving := r.log.Committed(); serving && r.cfg.Env.Outdated(open.ID) {
		r.RollSegment(Renew)
	}
}

// roll seals the open segment and opens the next. If that is not possible now, the next append or age check
// tries again.
func (r *Leader) roll() {
	renew := r.rollReason == Renew
	if r.log.State() != quorum.Serving || !r.open && !(renew && r.onDrained != nil) {
		return
	}
	if renew {
		// Do not wait for pending appends: they may be unable to commit without the follower that rejects the
		// current epoch. They are retried in the next segment. Any operation that was waiting for them, such as
		// a split, is abandoned, and its caller is woken by the state change.
		r.rollReason, r.open, r.onDrained, r.ending = 0, false, nil, nil
		_ = r.log.Regrant()
		return
	}
	r.rollReason = 0
	r.quiesce(func() { _ = r.log.Roll() })
}

// rollBytes returns the size at which the open segment is rolled.
func (r *Leader) rollBytes() uint64 {
	return max(r.disk.limitSegment(r.cfg.Env.Topic().Settings.SegmentLimit()), r.snapshotAllowance())
}

// RollDeadline returns the cluster time at which the open segment reaches RollAge, or all its records are past retention
// and could be deleted. It returns false if the segment need not be rolled at any time. The range must be serving.
func (r *Leader) RollDeadline(s *catalog.Settings) (ident.Timestamp, bool) {
	due := ident.Timestamp(math.MaxInt64)
	_, tail, _ := r.log.Committed()
	if r.first != 0 {
		due = r.first.Add(s.RollAge(tail.Bytes))
	}
	if s.RetentionAge > 0 && tail.Users > 0 {
		due = min(due, tail.LastTime.Add(s.RetentionAge))
	}
	r.LogTime() // updates the lead
	return r.clock.Lead().FromLog(due), due != math.MaxInt64
}

// RollIfOld requests a roll if RollDeadline has passed, and reports whether it did.
func (r *Leader) RollIfOld(s *catalog.Settings, now ident.Timestamp) bool {
	if due, ok := r.RollDeadline(s); !ok || now < due {
		return false
	}
	r.RollSegment(Full)
	return true
}

// TransferLeadership makes another process the leader. The target should be alive and a replica of the open
// segment. Appends that arrive in the meantime are queued and then forwarded. It returns false if this process
// is not serving the range, or if a roll, split or merge is in progress.
func (r *Leader) TransferLeadership(to catalog.Owner) bool {
	if r.ended != nil || !r.Serves() || r.ending != nil || r.probing {
		return false
	}
	r.quiesce(func() { _ = r.log.TransferLeadership(to) })
	return true
}

// Freeze starts a split or merge of the range. Neither moves any data: the range's log is sealed where it is,
// and its children start with empty logs. The steps are:
//
//  1. Freeze queues new appends and waits for the pending ones. It then freezes
//     the log and calls proposed with the seal at the commit offset (R4).
//  2. The driver puts the seal into one catalog command that ends the range and
//     creates its children. For a merge, one process must lead and freeze both
//     parents (S1).
//  3. Once the command is applied, ExportState and Inherit pass the producer
//     state and key index to the children, and Moved and QueueFromParent pass
//     on the queued appends in order.
//
// The parent stops before any child starts, so the records of a key stay in order (I6, I7). If the driver
// abandons the command, it must call Thaw. proposed may never be called, for example after Thaw or if the
// process loses leadership first.
func (r *Leader) Freeze(proposed func(quorum.Proposal)) error {
	switch {
	case r.ended != nil:
		return r.ended
	case !r.Serves() || r.ending != nil:
		return ErrMoved // not serving, or another split or merge is in progress
	}
	r.ending = proposed
	r.quiesce(func() {
		if r.log.End() != nil {
			r.ending = nil
		}
	})
	return nil
}

// OnEndProposal passes the catalog proposal that seals the range for a split or merge to the callback given to
// Freeze.
func (r *Leader) OnEndProposal(p quorum.Proposal) {
	proposed := r.ending
	if r.ending = nil; proposed == nil {
		r.log.Cancel() // the caller of Freeze has canceled
		return
	}
	proposed(p)
}

// Thaw resumes the range after a Freeze whose split or merge was abandoned.
func (r *Leader) Thaw() {
	r.ending = nil
	switch {
	case r.log.State() == quorum.Frozen:
		r.log.Cancel()
	case r.log.State() == quorum.Serving && r.onDrained != nil:
		r.onDrained = nil
		r.resume()
	}
}
