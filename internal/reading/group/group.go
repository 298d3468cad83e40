// Package group shares a topic out among the members of a group, and keeps how far they are.
//
// A group is a cursor, like that of any reader, of which each member has some key ranges. A member
// has a share of the cursor (lineage.Cursor.Share), reads the topic by it as anybody does, and
// commits it. So a group has nothing to know of the ranges of the topic: a member's share goes on by
// the lineage, and what it commits has other entries then.
//
// The package is pure; time is a duration since some moment. What always holds (I10): a key range is
// read by one member at most, nobody is given a key range before its last reader has let go of it or
// is gone, and the cursor moves forward only.
package group

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/lineage"
)

// MaxMembers bounds the members of a group.
const MaxMembers = 10_000

// ErrFenced: the member is none any more, or says that it has read what another one reads.
var ErrFenced = errors.New("another member may read what this one did")

// ErrFull: the group has MaxMembers.
var ErrFull = errors.New("the group is full")

// Member is one of those who share the topic.
type Member struct {
	// ID is one that it has drawn, and another one each time that it joins.
	ID uint64
	// Name is for people.
	Name string
	// Session is how long it may be silent.
	Session time.Duration
	// Turn rises when its key ranges are to be others.
	Turn uint64

	seen time.Duration
	// committed is set by the member's first commit. It is not stored.
	committed bool
	// has are the key ranges that it reads, in order; keeps are those of them that it is to go on
	// with. It has given up the rest when it says that it has seen this turn.
	has, keeps []keyspace.KeyRange

	// What follows belongs to share: what it is to have, how many ranges or parts it has, and how many more,
	// or how much more of the keyspace, it may have.
	next       []keyspace.KeyRange
	load, room int
	free       float64
}

// State is a group. It is not safe for concurrent use.
type State struct {
	// Whole has each range of the topic read by one member, as brokers did before they could read a part
	// of one. It holds as long as there are such brokers, see Upgrade.
	Whole bool

	cursor  lineage.Cursor
	members []*Member // in the order of their IDs
	// parts is into how many the keyspace is cut, and plan who is to read which. It is nil when the
	// members are others.
	parts int
	plan  []reading
	// now is the time of the last call that had one, shared when the topic was shared out last. Late: that
	// is to be done again, and was put off.
	now, shared time.Duration
	late        bool
}

// New is a group that begins at a cursor.
func New(at lineage.Cursor) *State { return &State{cursor: at} }

// Cursor is what is committed.
func (s *State) Cursor() lineage.Cursor { return s.cursor }

// Members are those of the group. They are not to be changed.
func (s *State) Members() []*Member { return s.members }

// Join takes a member in. It gets its key ranges with the next turns. To join twice does no harm.
func (s *State) Join(now time.Duration, id uint64, name string, session time.Duration) (*Member, error) {
	i, is := s.index(id)
	if is {
		return s.members[i], nil
	}
	if len(s.members) == MaxMembers {
		return nil, ErrFull
	}
	s.now = now
	m := &Member{ID: id, Name: name, Session: session, seen: now}
	s.members = slices.Insert(s.members, i, m)
	s.shareAnew()
	return m, nil
}

// Find gives a member, nil if it is none any more.
func (s *State) Find(id uint64) *Member {
	if i, is := s.index(id); is {
		return s.members[i]
	}
	return nil
}

func (s *State) index(id uint64) (i int, is bool) {
	return slices.BinarySearchFunc(s.members, id, func(m *Member, id uint64) int { return cmp.Compare(m.ID, id) })
}

// See hears of a member that lives, and has done what a turn wanted. It says whether that changes
// anything.
func (s *State) See(now time.Duration, id, turn uint64) (m *Member, changed bool, err error) {
	m = s.Find(id)
	if m == nil {
		return nil, false, ErrFenced
	}
	m.seen, s.now = now, now
	if turn == m.Turn && !slices.Equal(m.has, m.keeps) {
		m.has = m.keeps
		s.share()
		changed = true
	}
	return m, s.shareLate() || changed, nil
}

// Has are the key ranges that a member reads.
func (m *Member) Has() []keyspace.KeyRange { return m.has }

// Parts is how many parts of the topic a member reads: they are as large as those of others, or ranges if
// each of those has one reader. Who reads anything reads at least one.
func (s *State) Parts(m *Member) (n int) {
	if !s.Whole {
		all := 0.0
		for _, b := range m.has {
			all += width(b)
		}
		n = int(math.Round(all * float64(s.parts)))
		return max(n, min(len(m.has), 1))
	}
	for _, e := range s.cursor.Share(m.has).Entries {
		if !e.Elsewhere() {
			n++
		}
	}
	return n
}

// Share is what a member has to read, from where the group is there.
func (s *State) Share(m *Member) lineage.Cursor { return s.cursor.Share(m.keeps) }

// Commit advances the group's cursor to share, which must be in normal form. A share may cover fewer key ranges
// than the member reads.
//
// Commit is idempotent, because requests are retried and their first copies may arrive late. Key ranges in which
// share is not ahead of the cursor stay as they are, even if they now belong to another member. Commit returns
// ErrFenced if share is ahead in a key range that the member does not own.
func (s *State) Commit(m *Member, share lineage.Cursor) error {
	if share.Topic != s.cursor.Topic {
		return fmt.Errorf("%w: it has read another topic", ErrFenced)
	}
	behind, ahead := compare(share, s.cursor)
	for _, b := range ahead {
		if !slices.ContainsFunc(m.has, func(h keyspace.KeyRange) bool { return h.First <= b.First && b.Last <= h.Last }) {
			return ErrFenced
		}
	}
	accepted := slices.Clone(ahead)
	for _, b := range m.has {
		accepted = append(accepted, b.Outside(behind)...)
	}
	s.cursor = s.cursor.With(share.Share(joined(accepted)))
	m.committed = true
	s.moved()
	return nil
}

// Overtaken reports whether the member has already committed a later position than share. A request with such a
// share is a late duplicate, and must not make the member give up any key range.
func (s *State) Overtaken(m *Member, share lineage.Cursor) bool {
	behind, _ := compare(share, s.cursor)
	return slices.ContainsFunc(behind, func(b keyspace.KeyRange) bool { return len(b.Within(m.has)) > 0 })
}

// HasCommitted reports whether the member has committed since this state was loaded.
func (m *Member) HasCommitted() bool { return m.committed }

// LetGo takes over how far a member is in some key ranges that it reads no longer, before it has followed
// the turn that wants that. Of what it is to go on with it lets go of nothing.
func (s *State) LetGo(m *Member, share lineage.Cursor) error {
	overtaken := s.Overtaken(m, share)
	if err := s.Commit(m, share); err != nil || overtaken {
		return err
	}
	var gone, has []keyspace.KeyRange
	for _, b := range share.KeyRanges() {
		gone = append(gone, b.Outside(m.keeps)...)
	}
	for _, b := range m.has {
		has = append(has, b.Outside(gone)...)
	}
	m.has = has
	s.share()
	return nil
}

// compare returns the key ranges in which share is behind cursor and those in which it is ahead, both sorted.
func compare(share, cursor lineage.Cursor) (behind, ahead []keyspace.KeyRange) {
	for i := range share.Entries {
		for j := range cursor.Entries {
			e, c := &share.Entries[i], &cursor.Entries[j]
			overlap, ok := e.KeyRange.Intersect(c.KeyRange)
			if !ok || e.Elsewhere() {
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

// Advance takes over the normal form of the cursor: the entries that it has now.
func (s *State) Advance(normal lineage.Cursor) {
	s.cursor = normal
	s.moved()
}

// moved shares the topic out again if who reads what follows from where the cursor is.
func (s *State) moved() {
	if s.Whole || s.plan == nil {
		s.share()
	}
}

// Even has all members read about as many keys again, after some were relieved, and says whether that
// changes anything.
func (s *State) Even() bool {
	if s.Whole || len(s.members) == 0 {
		return false
	}
	before := s.plan
	s.shareAnew()
	return !slices.Equal(before, s.plan)
}

// shareAnew shares the topic out when the members are others.
func (s *State) shareAnew() {
	s.plan = nil
	s.share()
}

// due says whether the topic may be shared out again. In a large group that takes a while, so that it is
// done once for all who come and go at about the same time.
func (s *State) due() bool {
	const many, each = 1000, 50 * time.Microsecond
	n := len(s.members)
	return n < many || s.shared == 0 || s.now-s.shared >= time.Duration(n)*each
}

// shareLate shares the topic out if that was put off and is due.
func (s *State) shareLate() bool {
	if !s.late || !s.due() {
		return false
	}
	s.share()
	return true
}

// Upgrade says whether a range may have several readers, and whether that changes anything.
func (s *State) Upgrade(parts bool) (changed bool) {
	if s.Whole == !parts {
		return false
	}
	s.Whole = !parts
	s.shareAnew()
	return len(s.members) > 0
}

// Reset moves the group to another place, forward or back. All members are fenced.
func (s *State) Reset(at lineage.Cursor) {
	s.cursor, s.members, s.plan = at, nil, nil
}

// Leave lets a member go, and gives its key ranges to the others.
func (s *State) Leave(id uint64) {
	if i, is := s.index(id); is {
		s.members = slices.Delete(s.members, i, i+1)
		s.shareAnew()
	}
}

// Expire lets go of the members that were silent for too long, and says whether any was.
func (s *State) Expire(now time.Duration) bool {
	n := len(s.members)
	s.now = now
	s.members = slices.DeleteFunc(s.members, func(m *Member) bool { return now-m.seen >= m.Session })
	if len(s.members) == n {
		return s.shareLate()
	}
	s.shareAnew()
	return true
}

// Next is when Expire may have something to do.
func (s *State) Next() (at time.Duration, any bool) {
	for _, m := range s.members {
		if end := m.seen + m.Session; !any || end < at {
			at, any = end, true
		}
	}
	return at, any
}
