package coordinator

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/statestore"
)

// overloadChecks is the number of consecutive checks that must find this broker overloaded before a state store is
// moved. The delay keeps state stores from moving back to a node that has just handed them over in order to stop.
const overloadChecks = 3

// placementLoop balances queue shards across brokers. All shards with the same number share one state store,
// whose leader serves them. The loop hands stores over to other brokers while this one leads too many, which
// happens after the first queue is sharded and after a node returns.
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

// planStoreMove picks a state store that this broker leads and should hand over to balance the load. It returns
// the store's index, which is also the shard number that it serves, and a function that moves it. The function
// is nil if no store should move. State store 0 is never moved, because it also holds all groups and unsharded
// queues.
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
