package queue

import "github.com/quirelog/quire/internal/state/keyindex"

// WaitingInLog returns the locations of the open records that wait for a delivery, and whose payloads only the log has.
// They are lost if retention removes them.
func (s *State) WaitingInLog() (places []keyindex.Place) {
	for r := s.first; r != nil; r = r.next {
		if !r.hasCopy() && (r.phase == ready || r.phase == suspect || r.phase == unreadable || r.phase == delayed || r.phase == blocked || r.phase == parking) {
			places = append(places, r.place)
		}
	}
	return places
}

// WouldLose returns how many of the n records in a gap after OthersCursor this queue will count as missed once it reads
// there. If known is false, n is an upper bound.
func (s *State) WouldLose(n uint64, known bool) uint64 {
	if s.IsSharded() && !known && n > 0 { // every shard sees the whole gap, so each counts only its share
		return max(s.share(n), 1)
	}
	return n
}
