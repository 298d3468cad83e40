package group

import "github.com/quirelog/quire/internal/format/cursors"

// OffloadLagging moves slices of the keyspace from members that have not reached the given cursor to members
// that have. Over time, a member whose keys have more or slower records is left with fewer keys, down to a
// single slice. It reports whether any member is behind and whether the target assignment changed.
func (s *State) OffloadLagging(end cursors.Cursor) (behind, changed bool) {
	lag := s.cursor.Behind(end)
	if behind = len(lag) > 0; !behind || s.plan == nil {
		return behind, false
	}
	late, parts := map[*Member]bool{}, map[*Member][]int{}
	for _, r := range s.currentAssignments() {
		late[r.member] = late[r.member] || len(r.keyRange.Within(lag)) > 0
	}
	for i, p := range s.plan {
		parts[p.member] = append(parts[p.member], i)
	}
	var idle []*Member
	shared, all := 0, 0
	for _, m := range s.members {
		switch {
		case late[m]:
			shared += len(parts[m])
			all++
		case len(m.assigned) > 0: // a member without keys is waiting for a rebalance, not idle
			idle = append(idle, m)
		}
	}
	if len(idle) == 0 || all == 0 {
		return behind, false
	}
	// Spread the keys of the lagging members evenly over those members and the ones that have caught up.
	each, given := max(shared/(len(idle)+all), 1), 0
	for _, m := range s.members {
		if !late[m] || len(parts[m]) <= each {
			continue
		}
		for _, i := range parts[m][each:] {
			s.plan[i].member = idle[given/each%len(idle)]
			given++
		}
	}
	if given > 0 {
		s.rebalance()
	}
	return behind, given > 0
}
