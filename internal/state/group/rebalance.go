package group

import (
	"cmp"
	"slices"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// assignments is a sorted list of disjoint key ranges with their owners.
type assignments []assignment

type assignment struct {
	keyRange keyspace.KeyRange
	member   *Member
}

func (s *State) currentAssignments() assignments {
	var list assignments
	for _, m := range s.members {
		for _, b := range m.owned {
			list = append(list, assignment{b, m})
		}
	}
	slices.SortFunc(list, func(a, b assignment) int { return cmp.Compare(a.keyRange.First, b.keyRange.First) })
	return list
}

// overlapping returns the assignments that intersect b.
func (r assignments) overlapping(b keyspace.KeyRange) assignments {
	from := sort.Search(len(r), func(i int) bool { return r[i].keyRange.Last >= b.First })
	to := sort.Search(len(r), func(i int) bool { return r[i].keyRange.First > b.Last })
	return r[from:to]
}

// excluding returns the key ranges owned by members other than m.
func (r assignments) excluding(m *Member) (keyRanges []keyspace.KeyRange) {
	for _, o := range r {
		if o.member != m {
			keyRanges = append(keyRanges, o.keyRange)
		}
	}
	return keyRanges
}

// ownerAt returns the member that owns position p, or nil.
func (r assignments) ownerAt(p ident.Position) *Member {
	if of := r.overlapping(keyspace.KeyRange{First: p, Last: p}); len(of) > 0 {
		return of[0].member
	}
	return nil
}

// rebalance moves the members' key ranges toward the target assignment, which it computes first if necessary.
// Each member is assigned those of its target keys that no other member still owns.
func (s *State) rebalance() {
	if s.rebalanceDeferred = len(s.members) > 0 && !s.rebalanceAllowed(); s.rebalanceDeferred || len(s.members) == 0 {
		return
	}
	s.lastRebalance = s.now
	now := s.currentAssignments()
	if s.plan == nil {
		s.plan = s.planByKey(now)
	}
	for _, m := range s.members {
		m.next = nil
	}
	for _, p := range s.plan {
		others := now.overlapping(p.keyRange).excluding(p.member)
		switch {
		case s.paused:
		case len(others) == 0:
			p.member.next = append(p.member.next, p.keyRange)
		default:
			p.member.next = append(p.member.next, p.keyRange.Outside(others)...)
		}
	}
	for _, m := range s.members {
		if keeps := mergeKeyRanges(m.next); !slices.Equal(keeps, m.assigned) {
			m.assigned = keeps
			m.Generation++
			// The newly assigned key ranges had no owner, so m owns them at once.
			m.owned = mergeKeyRanges(append(slices.Clone(m.owned), keeps...))
		}
	}
}

// mergeKeyRanges sorts keyRanges in place and merges those that are adjacent or overlap.
func mergeKeyRanges(keyRanges []keyspace.KeyRange) []keyspace.KeyRange {
	slices.SortFunc(keyRanges, func(a, b keyspace.KeyRange) int { return cmp.Compare(a.First, b.First) })
	out := keyRanges[:0]
	for _, b := range keyRanges {
		if n := len(out); n > 0 && (b.First <= out[n-1].Last || b.First == out[n-1].Last+1) {
			out[n-1].Last = max(out[n-1].Last, b.Last)
			continue
		}
		out = append(out, b)
	}
	return out
}
