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
// Each member is assigned those of its target keys that no other member still owns. With WholeRanges, a member
// gets a range only once all others have released it, and until then keeps the keys of it that it already owns.
func (s *State) rebalance() {
	if s.rebalanceDeferred = len(s.members) > 0 && !s.rebalanceAllowed(); s.rebalanceDeferred || len(s.members) == 0 {
		return
	}
	s.lastRebalance = s.now
	now := s.currentAssignments()
	if s.plan == nil || s.WholeRanges {
		s.plan = s.newPlan(now)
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
		case s.WholeRanges:
			p.member.next = append(p.member.next, p.keyRange.Within(p.member.owned)...)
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

// newPlan computes the target assignment from the current one.
func (s *State) newPlan(now assignments) []assignment {
	if s.WholeRanges {
		plan := make([]assignment, len(s.cursor.Entries))
		for i, m := range s.planByRange(now) {
			plan[i] = assignment{s.cursor.Entries[i].KeyRange, m}
		}
		return plan
	}
	return s.planByKey(now)
}

// planByRange returns the target member for each entry of the cursor. All entries in the same range go to one
// member: after a merge, the readers of the parent ranges reach the child at different offsets, and a single
// owner reads it only once. The owner of a range's first key keeps the range unless it has more than its fair
// share.
func (s *State) planByRange(now assignments) []*Member {
	ranges := map[ident.RangeID]int{}
	of := make([]int, len(s.cursor.Entries))
	var wanted []*Member
	for i := range s.cursor.Entries {
		e := &s.cursor.Entries[i]
		n, known := ranges[e.Place.Range]
		if !known {
			n = len(wanted)
			ranges[e.Place.Range] = n
			wanted = append(wanted, now.ownerAt(e.KeyRange.First))
		}
		of[i] = n
	}
	s.balanceRanges(wanted)
	members := make([]*Member, len(of))
	for i, n := range of {
		members[i] = wanted[n]
	}
	return members
}

// balanceRanges reassigns ranges so that the members' range counts differ by at most one. The argument holds
// the current owner of each range, or nil, and is updated in place. The larger counts go to the members that
// own the most now.
func (s *State) balanceRanges(wanted []*Member) {
	for _, m := range s.members {
		m.load = 0
	}
	for _, m := range wanted {
		if m != nil {
			m.load++
		}
	}
	order := slices.Clone(s.members) // sorted by ID
	slices.SortStableFunc(order, func(a, b *Member) int { return cmp.Compare(b.load, a.load) })
	for i, m := range order {
		m.room = len(wanted) / len(order)
		if i < len(wanted)%len(order) {
			m.room++
		}
	}
	for i, m := range wanted {
		if m == nil {
			continue
		}
		if m.room--; m.room < 0 {
			wanted[i] = nil
		}
	}
	for i := range wanted {
		if wanted[i] != nil {
			continue
		}
		for order[0].room <= 0 {
			order = order[1:]
		}
		wanted[i] = order[0]
		order[0].room--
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
