package redisstream

import (
	"maps"
	"slices"
)

// maxClaims limits the number of claims in one checkpoint event.
const maxClaims = 10_000

// Checkpoint returns events that recreate the stream's metadata, groups, consumers and pending lists, but not
// its entries. Applying them to a state built from the complete log changes nothing.
func (s *Stream) Checkpoint() (events []Event) {
	if !s.Exists {
		return nil
	}
	events = append(events, SetLast(s.Last, s.Deleted, s.Added))
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[name]
		events = append(events, SetGroup(name, g.Last, g.Read))
		for _, consumer := range slices.Sorted(maps.Keys(g.consumers)) {
			events = append(events, AddConsumer(name, consumer, g.consumers[consumer].Seen))
		}
		var list []Claim
		var of Pending
		end := func() {
			if len(list) > 0 {
				events = append(events, Assign(name, of.Consumer, of.Delivered, list))
				list = nil
			}
		}
		g.EachPending(ID{}, MaxID, func(id ID, p *Pending) bool {
			if p.Consumer != of.Consumer || p.Delivered != of.Delivered || len(list) == maxClaims {
				end()
				of = *p
			}
			list = append(list, Claim{id, p.Count})
			return true
		})
		end()
	}
	return events
}
