package kafkagroup

import "slices"

// The assignors of the consumer protocol.
const (
	// uniformAssignor gives the members equally many partitions, and moves as few as it can. It is the default.
	uniformAssignor = "uniform"
	// rangeAssignor divides each topic on its own, so that topics with the same subscribers and partition count can be joined.
	rangeAssignor = "range"
)

// maxBalancePasses limits the work for members with different subscriptions. Equal subscriptions need two passes.
const maxBalancePasses = 32

// candidate is a member while the targets are computed.
type candidate struct {
	*Member
	load int
}

// division is a topic with its subscribers, in order of arrival.
type division struct {
	*assignedTopic
	subscribers []*candidate
}

func (d division) leastLoaded() *candidate {
	return slices.MinFunc(d.subscribers, func(a, b *candidate) int { return a.load - b.load })
}

// preferredAssignor returns the assignor that most members have named.
func preferredAssignor(members []*Member) string {
	votes := map[string]int{}
	for _, m := range members {
		votes[m.Assignor]++
	}
	if votes[rangeAssignor] > votes[uniformAssignor] {
		return rangeAssignor
	}
	return uniformAssignor
}

// setTargets gives each partition of the subscribed topics a target among the members, and the others none.
func (tt *topicTable) setTargets(assignor string, members []*Member) {
	candidates, subscribers := map[*Member]*candidate{}, map[*assignedTopic][]*candidate{}
	for _, m := range members {
		c := &candidate{Member: m}
		for _, name := range m.Topics {
			if t := tt.live[name]; t != nil {
				candidates[m], subscribers[t] = c, append(subscribers[t], c)
			}
		}
	}
	var divisions []division
	for _, t := range tt.list {
		for i := range t.slots {
			if c := candidates[t.slots[i].target]; c != nil && !t.deleted && c.subscribes(t.name) {
				c.load++
			} else {
				t.slots[i].target = nil
			}
		}
		if len(subscribers[t]) > 0 {
			divisions = append(divisions, division{t, subscribers[t]})
		}
	}
	if assignor == rangeAssignor {
		assignRanges(divisions)
	} else if len(divisions) > 0 {
		assignUniformly(divisions, candidates)
	}
}

func assignRanges(divisions []division) {
	for _, d := range divisions {
		rest := d.slots
		for i, c := range d.subscribers {
			n := divideUp(len(rest), len(d.subscribers)-i)
			for j := range n {
				rest[j].target = c.Member
			}
			rest = rest[n:]
		}
	}
}

func divideUp(a, b int) int { return (a + b - 1) / b }

// assignUniformly keeps the existing targets, adds the missing ones, and then evens out the loads.
func assignUniformly(divisions []division, candidates map[*Member]*candidate) {
	// The topics with the least choice come first.
	slices.SortStableFunc(divisions, func(a, b division) int { return len(a.subscribers) - len(b.subscribers) })
	total := 0
	for _, d := range divisions {
		total += len(d.slots)
		for i := range d.slots {
			if d.slots[i].target == nil {
				c := d.leastLoaded()
				d.slots[i].target = c.Member
				c.load++
			}
		}
	}
	// No member may fall below the average at first, or it would get other partitions back in place of its own.
	balance(divisions, candidates, divideUp(total, len(candidates)))
	balance(divisions, candidates, total/len(candidates))
	for range maxBalancePasses {
		if !balance(divisions, candidates, 0) {
			return
		}
	}
}

// balance moves partitions from the members that have more than keep to subscribers with at least two fewer. It reports whether it moved any.
func balance(divisions []division, candidates map[*Member]*candidate, keep int) (moved bool) {
	for _, d := range divisions {
		to := d.leastLoaded()
		for i := range slices.Backward(d.slots) {
			if from := candidates[d.slots[i].target]; from.load > max(keep, to.load+1) {
				d.slots[i].target = to.Member
				from.load--
				to.load++
				to, moved = d.leastLoaded(), true
			}
		}
	}
	return moved
}
