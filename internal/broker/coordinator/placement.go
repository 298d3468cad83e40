package coordinator

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/statestore"
)

// overloadChecks is the number of consecutive checks that must find this broker overloaded before a state store is
// moved. The delay keeps state stores from moving back to a node that has just handed them over in order to stop.
const overloadChecks = 3

// placementLoop hands queue parts over to other brokers while this one leads more than its share of the part
// state stores. That happens after the first queue is sharded and after a node returns.
func (c *Coordinator) placementLoop() {
	for looks := 0; c.await(c.ctx, nil, c.cfg.MaintenanceEvery+pollInterval) == nil; {
		number, move := c.planStoreMove()
		if looks++; move == nil {
			looks = 0
		}
		if looks < overloadChecks {
			continue
		}
		ctx, cancel := context.WithTimeout(c.ctx, coordinatorTimeout)
		c.handOver(ctx, func(part int) bool { return part == number }, move)
		cancel()
	}
}

// planStoreMove returns the number of a locally served part whose state store another broker should lead, and a
// function that moves it. move is nil if there is none. State store 0 is never moved, because it also holds all
// groups and unsharded queues.
func (c *Coordinator) planStoreMove() (number int, move func(context.Context)) {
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
		if move := c.b.PlanMove(statestore.StateTopics(), number); move != nil {
			return number, move
		}
	}
	return 0, nil
}
