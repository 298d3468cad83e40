package coordinator

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/ledger"
)

// crowdedLooks is how many looks in a row have to agree before a ledger moves. A node that is about to stop has
// given its ledgers away, and is not to get them back.
const crowdedLooks = 3

// place has other brokers serve parts of queues as long as this one leads more than its share of their ledgers:
// after the first cut, and when a node has come back.
func (c *Coordinator) place() {
	for looks := 0; c.await(c.ctx, nil, c.cfg.MaintenanceEvery+lookEvery) == nil; {
		number, move := c.crowded()
		if looks++; move == nil {
			looks = 0
		}
		if looks < crowdedLooks {
			continue
		}
		ctx, cancel := context.WithTimeout(c.ctx, homeless)
		c.handOver(ctx, func(part int) bool { return part == number }, move)
		cancel()
	}
}

// crowded finds a ledger of parts that are served here, and that another broker should lead. The first one stays:
// it has all groups and whole queues too.
func (c *Coordinator) crowded() (number int, move func(context.Context)) {
	var served []int
	c.mu.Lock()
	for id := range c.sessions {
		if id.part > 0 {
			served = append(served, id.part)
		}
	}
	c.mu.Unlock()
	slices.Sort(served)
	for _, number := range slices.Compact(served) {
		if move := c.b.PlanMove(ledger.States(), number); move != nil {
			return number, move
		}
	}
	return 0, nil
}
