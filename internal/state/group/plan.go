package group

import (
	"cmp"
	"math"
	"math/bits"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// The keyspace is divided into equal parts, several per member, so that a joining member can take a little from
// every other member and a leaving member's keys are spread over all of them. Parts are independent of the
// topic's ranges.

const (
	// The keyspace is divided into at least minPartsPerMember equal parts per member, up to a total of
	// partsSoftLimit. A larger group has at least one part per member. The limit exists because the group's
	// cursor may need an entry for every part.
	minPartsPerMember = 8
	partsSoftLimit    = 1024
)

// partsFor returns into how many equal parts, a power of two, the keyspace is divided for a group of the given
// size. Membership often fluctuates, so it keeps the current number (its second argument) unless that is too
// low or far too high.
func partsFor(members, now int) int {
	need := 1 << bits.Len(uint(members-1))
	need = max(need, min(need*minPartsPerMember, partsSoftLimit))
	if need <= now && now <= 4*need {
		return now
	}
	return need
}

// part returns the key range of the i-th slice when the keyspace is divided into the given number of equal
// slices, which must be a power of two.
func part(i, parts int) keyspace.KeyRange {
	shift := 64 - bits.TrailingZeros(uint(parts))
	first := ident.Position(i) << shift
	return keyspace.KeyRange{First: first, Last: first + (1<<shift - 1)}
}

// width returns the fraction of the keyspace that b covers.
func width(b keyspace.KeyRange) float64 { return (float64(b.Last-b.First) + 1) / (1 << 64) }

// piece is the smallest key range that a rebalance assigns to a member. It is the intersection of one of the
// equal parts of the keyspace with one of the topic's ranges.
type piece struct {
	assignment
	width       float64
	owner       *Member // the member that now owns the first key of this key range, or nil
	releaseRank int     // how many key ranges of the same owner precede this one in the list to reassign
}

// planByKey computes a target assignment that gives every member the same fraction of the keyspace, to within
// one of the equal slices into which the group divides it. A range that fits within a member's fair share is
// assigned whole, because it can then be read without copying records. Within the other ranges, members keep
// their current keys as far as their fair share allows.
func (s *State) planByKey(now assignments) []assignment {
	s.parts = partsFor(len(s.members), s.parts)
	for _, m := range s.members {
		m.free = 1 / float64(len(s.members)) * (1 + 1e-9)
	}
	var ranges, cut [][]piece
	for _, r := range s.ranges() {
		pieces := s.pieces(r, now)
		if whole := pieces[0].owner; whole == nil || !whole.ownsAll(r) || !whole.tryAssign(pieces) {
			ranges = append(ranges, pieces)
		}
		cut = append(cut, pieces)
	}
	free := s.fill(ranges)
	var parts [][]piece
	for _, pieces := range free {
		for i := range pieces {
			if one := pieces[i : i+1]; one[0].owner == nil || !one[0].owner.tryAssign(one) {
				parts = append(parts, one)
			}
		}
	}
	s.assignRemainder(s.fill(parts))
	var plan []assignment
	for _, pieces := range cut {
		for i := range pieces {
			plan = append(plan, pieces[i].assignment)
		}
	}
	return plan
}

// ranges returns the key ranges of the cursor, merging adjacent entries that are in the same range of the
// topic.
func (s *State) ranges() (list []keyspace.KeyRange) {
	for i := range s.cursor.Entries {
		e := &s.cursor.Entries[i]
		if i > 0 && e.Place.Range == s.cursor.Entries[i-1].Place.Range {
			list[len(list)-1].Last = e.KeyRange.Last
		} else {
			list = append(list, e.KeyRange)
		}
	}
	return list
}

// pieces splits the key range r at the boundaries of the equal parts into which the group divides the keyspace.
func (s *State) pieces(r keyspace.KeyRange, now assignments) (list []piece) {
	shift := 64 - bits.TrailingZeros(uint(s.parts))
	for i := int(r.First >> shift); i <= int(r.Last>>shift); i++ {
		b, _ := r.Intersect(part(i, s.parts))
		list = append(list, piece{assignment: assignment{keyRange: b}, width: width(b), owner: now.ownerAt(b.First)})
	}
	return list
}

// ownsAll reports whether m owns all of r.
func (m *Member) ownsAll(r keyspace.KeyRange) bool {
	within := r.Within(m.owned)
	return len(within) == 1 && within[0] == r
}

// tryAssign assigns the given key ranges to the member m if all of them fit within its fair share of the
// keyspace, and reports whether it did.
func (m *Member) tryAssign(pieces []piece) bool {
	all := 0.0
	for i := range pieces {
		all += pieces[i].width
	}
	if all > m.free {
		return false
	}
	m.free -= all
	for i := range pieces {
		pieces[i].member = m
	}
	return true
}

// fill distributes sets of key ranges that must stay together. Each set goes to a member that has capacity for
// all of it, starting with the members that have the most free capacity. fill returns the sets that fit no
// member.
//
// Such a leftover will overload some member anyway, so it is best left with its current owner, which avoids a
// move. To make that possible, the first set of each current owner is handled last, and so is the most likely
// to be left over.
func (s *State) fill(list [][]piece) (left [][]piece) {
	for _, m := range s.members {
		m.load = 0
	}
	for _, pieces := range list {
		if p := &pieces[0]; p.owner == nil {
			p.releaseRank = math.MaxInt
		} else {
			p.releaseRank = p.owner.load
			p.owner.load++
		}
	}
	slices.SortStableFunc(list, func(a, b []piece) int { return cmp.Compare(b[0].releaseRank, a[0].releaseRank) })
	order, fresh := s.byFreeCapacity(), true
	for _, pieces := range list {
		taken := order[0].tryAssign(pieces)
		for !taken && !fresh && len(order) > 1 { // try the member with the next most free capacity
			order, fresh = order[1:], true
			taken = order[0].tryAssign(pieces)
		}
		if taken {
			fresh = false
		} else {
			left = append(left, pieces)
		}
	}
	return left
}

// assignRemainder distributes the key ranges for which no member has enough free capacity, in rounds of at most
// one per member. A key range stays with its current owner if that is among the members with the most free
// capacity.
func (s *State) assignRemainder(left [][]piece) {
	for len(left) > 0 {
		order := s.byFreeCapacity()
		n := min(len(left), len(order))
		least := order[n-1].free - 1e-9
		for _, m := range order {
			m.load = 0
		}
		give := func(m *Member, p *piece) {
			p.member = m
			m.free -= p.width
			m.load++
		}
		for _, pieces := range left[:n] {
			if m := pieces[0].owner; m != nil && m.load == 0 && m.free >= least {
				give(m, &pieces[0])
			}
		}
		for _, pieces := range left[:n] {
			if pieces[0].member != nil {
				continue
			}
			for order[0].load > 0 {
				order = order[1:]
			}
			give(order[0], &pieces[0])
		}
		left = left[n:]
	}
}

// byFreeCapacity returns the members sorted by how much more of the keyspace they can take, largest first.
func (s *State) byFreeCapacity() []*Member {
	order := slices.Clone(s.members)
	slices.SortStableFunc(order, func(a, b *Member) int { return cmp.Compare(b.free, a.free) })
	return order
}
