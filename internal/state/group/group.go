// Package group implements consumer groups: it assigns the keys of a topic to the members and tracks their
// committed position.
//
// A group's position is an ordinary cursor. Each member gets the part of it that covers the member's key ranges
// (cursors.Cursor.Share), reads the topic like any other reader, and commits the advanced cursor. The group
// does not need to track splits and merges, because the members' cursors follow the lineage themselves.
//
// # Rebalancing
//
// Rebalancing is incremental, like Kafka's cooperative protocol: members keep reading the keys that do not
// move. Each member has two sets of key ranges, owned and assigned, and a generation that counts the changes to
// assigned. A key range moves in three steps:
//
//  1. A join, leave or session timeout produces a new plan, the target
//     assignment. Key ranges that must move are removed from their owner's
//     assigned set, but remain in its owned set.
//  2. The owner finishes its work and commits. It gives up the key ranges
//     by acknowledging the new generation in Heartbeat, or earlier with
//     Release.
//  3. The key ranges now have no owner, so they are added to both sets of
//     the member named in the plan, which resumes from the group's cursor.
//
// A slow owner thus delays the move, but two members never own the same key. A member that stops sending
// heartbeats loses its key ranges when its session expires, and its later requests fail with ErrFenced.
// OffloadLagging changes the plan without a change of membership, to move keys away from members that fall
// behind.
//
// # Invariants
//
// A key range has at most one owner, it is reassigned only after that owner has released it or left the group,
// and commits only move the cursor forward (I10).
//
// The package is a deterministic state machine without I/O. Times are durations since an arbitrary origin.
package group

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// MaxMembers is the maximum number of members in a group.
const MaxMembers = 10_000

// ErrFenced is returned if the member is no longer in the group, or commits progress for keys that it does not
// own.
var ErrFenced = errors.New("the member was fenced: its assignment may belong to another member")

// ErrFull is returned by Join if the group already has MaxMembers members.
var ErrFull = errors.New("the group is full")

// Member is a consumer in a group.
type Member struct {
	// ID is chosen at random by the member each time it joins.
	ID uint64
	// Name is a human-readable label.
	Name string
	// Session is how long the member may go without a heartbeat before it is removed.
	Session time.Duration
	// Generation is incremented whenever the member's assignment changes.
	Generation uint64

	lastSeen time.Duration
	// committed is set by the member's first commit. It is not stored.
	committed bool
	// last is the member's last committed transaction. reserved is set while its next transaction is in progress, and
	// leaving is set if the member has asked to leave the group during that time. Of these, only last is stored.
	last              Transaction
	reserved, leaving bool
	tenure            tenure
	// owned holds the sorted key ranges that the member may be reading, and "assigned" is the subset that it
	// should keep. The member releases the rest when its heartbeat confirms that it has seen the latest
	// assignment.
	owned, assigned []keyspace.KeyRange

	// These fields are scratch space for a rebalance. "next" is the member's new assignment, and "load" counts
	// the key ranges given to it so far. "free" is what further fraction of the keyspace it can take.
	next []keyspace.KeyRange
	load int
	free float64
}

// State is the state machine of a consumer group. It is not safe for concurrent use.
type State struct {
	// paused withholds all key ranges from the members; see SetPaused.
	paused bool

	cursor  cursors.Cursor
	members []*Member // sorted by ID
	// parts is the number of equal slices into which the keyspace is divided for assignment to members. plan is
	// the target assignment, or nil if it must be recomputed.
	parts int
	plan  []assignment
	// now is the latest time passed by the caller, and lastRebalance the time of the last rebalance.
	// rebalanceDeferred is true if a rebalance is needed but was postponed by the rate limit.
	now, lastRebalance time.Duration
	rebalanceDeferred  bool
}

// New returns a group without members that starts at the given cursor.
func New(at cursors.Cursor) *State { return &State{cursor: at} }

// Cursor returns the group's committed position.
func (s *State) Cursor() cursors.Cursor { return s.cursor }

// Members returns the members, sorted by ID. The caller must not modify them.
func (s *State) Members() []*Member { return s.members }

// Join adds a member and starts a rebalance. The member receives its key ranges gradually, as their current
// owners release them. Join is idempotent.
func (s *State) Join(now time.Duration, id uint64, name string, session time.Duration) (*Member, error) {
	i, is := s.index(id)
	if is {
		return s.members[i], nil
	}
	if len(s.members) == MaxMembers {
		return nil, ErrFull
	}
	s.now = now
	m := &Member{ID: id, Name: name, Session: session, lastSeen: now}
	s.members = slices.Insert(s.members, i, m)
	s.replan()
	return m, nil
}

// Find returns the member with the given ID, or nil if it is not in the group.
func (s *State) Find(id uint64) *Member {
	if i, is := s.index(id); is {
		return s.members[i]
	}
	return nil
}

func (s *State) index(id uint64) (i int, is bool) {
	return slices.BinarySearchFunc(s.members, id, func(m *Member, id uint64) int { return cmp.Compare(m.ID, id) })
}

// Heartbeat renews a member's session. If the member confirms that it has seen its latest assignment, by
// passing that assignment's generation number, the key ranges that are no longer assigned to it are released.
// The boolean result reports whether the group's state must be saved.
func (s *State) Heartbeat(now time.Duration, id, turn uint64) (m *Member, changed bool, err error) {
	m = s.Find(id)
	if m == nil {
		return nil, false, ErrFenced
	}
	m.lastSeen, s.now = now, now
	m.tenure.confirm(min(turn, m.Generation))
	if turn == m.Generation && !m.reserved && !slices.Equal(m.owned, m.assigned) {
		m.owned = m.assigned
		s.rebalance()
		changed = true
	}
	return m, s.runDeferredRebalance() || changed, nil
}

// Owned returns the key ranges that the member owns, including those that it has yet to release.
func (m *Member) Owned() []keyspace.KeyRange { return m.owned }

// Parts returns how many of the equal slices into which the group divides the keyspace are owned by m. The result is at
// least 1 if m owns any keys.
func (s *State) Parts(m *Member) int {
	all := 0.0
	for _, b := range m.owned {
		all += width(b)
	}
	return max(int(math.Round(all*float64(s.parts))), min(len(m.owned), 1))
}

// Assignment returns the group's cursor restricted to the key ranges assigned to m.
func (s *State) Assignment(m *Member) cursors.Cursor { return s.cursor.Share(m.assigned) }

// Commit advances the group's cursor to a member's cursor, the share argument, which must be normalized for
// splits and merges. That cursor may cover fewer key ranges than the member reads.
//
// Commit is idempotent, because requests are retried and their first copies may arrive late. Key ranges in
// which the member's cursor is not ahead of the group's stay as they are, even if they now belong to another
// member. Commit returns ErrFenced if it is ahead in a key range that the member does not own.
func (s *State) Commit(m *Member, share cursors.Cursor) error {
	behind, ahead, err := s.checkOwner(m, share)
	if err != nil {
		return err
	}
	accepted := slices.Clone(ahead)
	for _, b := range m.owned {
		accepted = append(accepted, b.Outside(behind)...)
	}
	s.cursor = s.cursor.With(share.Share(mergeKeyRanges(accepted)))
	m.committed = true
	s.onCursorMoved()
	return nil
}

// checkOwner returns the key ranges in which the member's cursor is behind and ahead of the group's cursor. It returns
// ErrFenced if the cursor is ahead in a key range that m does not own.
func (s *State) checkOwner(m *Member, share cursors.Cursor) (behind, ahead []keyspace.KeyRange, err error) {
	if share.Topic != s.cursor.Topic {
		return nil, nil, fmt.Errorf("%w: the cursor belongs to a different topic", ErrFenced)
	}
	behind, ahead = compare(share, s.cursor)
	for _, b := range ahead {
		if !slices.ContainsFunc(m.owned, func(h keyspace.KeyRange) bool { return h.First <= b.First && b.Last <= h.Last }) {
			return nil, nil, ErrFenced
		}
	}
	return behind, ahead, nil
}

// IsStale reports whether the member has already committed a later position than the given cursor. A request
// with such a cursor is a late duplicate, and must not make the member release any key range.
func (s *State) IsStale(m *Member, share cursors.Cursor) bool {
	behind, _ := compare(share, s.cursor)
	return slices.ContainsFunc(behind, func(b keyspace.KeyRange) bool { return len(b.Within(m.owned)) > 0 })
}

// HasCommitted reports whether the member has committed since this state was loaded.
func (m *Member) HasCommitted() bool { return m.committed }

// Release commits a member's progress, and releases the key ranges in that cursor that are no longer assigned
// to the member. It lets a member hand over some of its revoked keys before it has finished with all of them.
// Key ranges that are still assigned are never released.
func (s *State) Release(m *Member, share cursors.Cursor) error {
	overtaken := s.IsStale(m, share)
	if err := s.Commit(m, share); err != nil || overtaken {
		return err
	}
	var gone, has []keyspace.KeyRange
	for _, b := range share.KeyRanges() {
		gone = append(gone, b.Outside(m.assigned)...)
	}
	for _, b := range m.owned {
		has = append(has, b.Outside(gone)...)
	}
	m.owned = has
	m.tenure.release(gone, m.Generation)
	s.rebalance()
	return nil
}

// compare returns the key ranges in which a member's cursor is behind the group's cursor, and the key ranges in
// which it is ahead. Both lists are sorted.
func compare(share, cursor cursors.Cursor) (behind, ahead []keyspace.KeyRange) {
	for i := range share.Entries {
		for j := range cursor.Entries {
			e, c := &share.Entries[i], &cursor.Entries[j]
			overlap, ok := e.KeyRange.Intersect(c.KeyRange)
			if !ok || e.Unassigned() {
				continue
			}
			switch cmp.Or(cmp.Compare(e.Place.Range, c.Place.Range), cmp.Compare(e.Place.Offset, c.Place.Offset)) {
			case -1:
				behind = append(behind, overlap)
			case 1:
				ahead = append(ahead, overlap)
			}
		}
	}
	return behind, ahead
}

// Advance replaces the group's cursor with an equivalent one that has been updated for the topic's splits and
// merges.
func (s *State) Advance(normal cursors.Cursor) {
	s.cursor = normal
	s.onCursorMoved()
}

// onCursorMoved rebalances the group after its cursor has changed, if there is no target assignment yet.
func (s *State) onCursorMoved() {
	if s.plan == nil {
		s.rebalance()
	}
}

// ResetBalance gives all members an equal share of the keyspace again, undoing the moves made by
// OffloadLagging. It reports whether the target assignment changed.
func (s *State) ResetBalance() bool {
	if len(s.members) == 0 {
		return false
	}
	before := s.plan
	s.replan()
	return !slices.Equal(before, s.plan)
}

// replan discards the target assignment and rebalances the group with a new one.
func (s *State) replan() {
	s.plan = nil
	s.rebalance()
}

// rebalanceAllowed reports whether the rate limit permits a rebalance. Rebalancing a large group is expensive,
// so the limit coalesces joins and leaves that happen close together.
func (s *State) rebalanceAllowed() bool {
	const many, each = 1000, 50 * time.Microsecond
	n := len(s.members)
	return n < many || s.lastRebalance == 0 || s.now-s.lastRebalance >= time.Duration(n)*each
}

// runDeferredRebalance runs a postponed rebalance if the rate limit permits, and reports whether it did.
func (s *State) runDeferredRebalance() bool {
	if !s.rebalanceDeferred || !s.rebalanceAllowed() {
		return false
	}
	s.rebalance()
	return true
}

// Paused reports whether the group is paused.
func (s *State) Paused() bool { return s.paused }

// SetPaused pauses or resumes the group. Members read the topic directly, so a pause revokes all key ranges, as a
// rebalance would. The members commit the records that they are processing, and stay in the group with empty
// assignments. The plan is kept, so that each member gets its keys back on resume.
//
// All nodes must be able to read format version 3 before a group is paused.
func (s *State) SetPaused(paused bool) {
	s.paused, s.lastRebalance = paused, 0 // let the next rebalance bypass the rate limit
	s.rebalance()
}

// Reset moves the group's cursor forward or backward and fences all members.
func (s *State) Reset(at cursors.Cursor) {
	s.cursor, s.members, s.plan = at, nil, nil
}

// Leave removes a member and reassigns its key ranges. A reserved member is removed when its transaction ends.
func (s *State) Leave(id uint64) {
	if i, is := s.index(id); is && s.members[i].reserved {
		s.members[i].leaving = true
	} else if is {
		s.members = slices.Delete(s.members, i, i+1)
		s.replan()
	}
}

// Expire removes the members whose sessions have timed out and runs any postponed rebalance. It reports whether
// the state changed.
func (s *State) Expire(now time.Duration) bool {
	n := len(s.members)
	s.now = now
	s.members = slices.DeleteFunc(s.members, func(m *Member) bool { return now-m.lastSeen >= m.Session && !m.reserved })
	if len(s.members) == n {
		return s.runDeferredRebalance()
	}
	s.replan()
	return true
}

// EndSessions makes the next call of Expire remove all members, each as soon as it is not reserved. This is part of the
// stored state, so it also holds at the next coordinator.
func (s *State) EndSessions() {
	for _, m := range s.members {
		m.Session = 0
	}
}

// NextDeadline returns the earliest time at which a session expires, if the group has members.
func (s *State) NextDeadline() (at time.Duration, any bool) {
	for _, m := range s.members {
		if end := m.lastSeen + m.Session; !any || end < at {
			at, any = end, true
		}
	}
	return at, any
}
