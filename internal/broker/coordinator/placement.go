package coordinator

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
)

// overloadChecks is the number of consecutive checks that must find this broker overloaded before a state store is
// moved. Each move pauses the store's groups and queues, so the imbalance during a failover or handover should not cause one.
const overloadChecks = 3

// placementLoop balances the state stores across brokers. It hands stores over to other brokers while this one
// leads too many, which happens after the first queue is sharded and after a node returns.
func (c *Coordinator) placementLoop() {
	for looks := 0; c.env.Await(c.env.Ctx, nil, c.cfg.MaintenanceEvery+coord.PollInterval) == nil; {
		number, move := c.planStoreMove()
		if looks++; move == nil {
			looks = 0
		}
		if looks < overloadChecks {
			continue
		}
		ctx, cancel := context.WithTimeout(c.env.Ctx, coord.Timeout)
		c.sessions.HandOver(ctx, func(store int) bool { return store == number }, move)
		cancel()
	}
}

// planStoreMove picks a state store that this broker leads and should hand over to balance the load. It returns
// the store's number and a function that moves it. The function is nil if no store should move. The directory is
// never moved, because loading any state depends on it. The store with the highest number goes first: after a queue was
// sharded, that one is new and nearly empty, while the others serve sessions.
func (c *Coordinator) planStoreMove() (number int, move func(context.Context)) {
	served := c.sessions.StoresInUse()
	for number := len(served) - 1; number > 0; number-- {
		if !served[number] {
			continue
		}
		if move := c.planMoveOf(number); move != nil {
			return number, move
		}
	}
	return 0, nil
}

// planMoveOf returns a function that transfers a state store to a broker that leads fewer stores, or nil if there is
// none.
func (c *Coordinator) planMoveOf(number int) func(context.Context) {
	return c.b.PlanMove(c.balancedWith(number), number)
}

// balancedWith returns the state stores that count for the placement of the given one. That is only one store per node,
// because the surplus stores of a cluster that has shrunk are mostly empty.
func (c *Coordinator) balancedWith(number int) []string {
	return statestore.StateTopics()[:min(max(c.b.NodeCount(), number+1), statestore.MaxStores)]
}

// planSideMove returns a function that transfers a side store to the leader of its state store, or nil if it should stay.
// It does not follow a state store that placementLoop will move as soon as it is in use, because each move stops its writes.
func (c *Coordinator) planSideMove(number int) func(context.Context) {
	move := c.b.PlanSideMove(number)
	if move == nil || number != 0 && c.b.IsMisplaced(c.balancedWith(number), number) {
		return nil
	}
	return move
}

// sideStoreLoop hands each side store that this broker leads to the leader of its state store. Failovers and handovers
// normally keep the two together, but can separate them if their replicas differ, even just in order.
//
// A store moves at the second check in a row, because the two halves of a handover do not finish at the same moment.
func (c *Coordinator) sideStoreLoop() {
	var separated [statestore.MaxStores]bool
	for c.env.Await(c.env.Ctx, nil, c.cfg.MaintenanceEvery) == nil {
		var moving sync.WaitGroup
		for number, before := range separated {
			move := c.planSideMove(number)
			if separated[number] = move != nil && !before; move != nil && before {
				moving.Go(func() {
					ctx, cancel := context.WithTimeout(c.env.Ctx, coord.Timeout)
					defer cancel()
					move(ctx)
				})
			}
		}
		moving.Wait()
	}
}
