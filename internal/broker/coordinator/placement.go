package coordinator

import (
	"context"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// placementLoop hands this broker's state stores and side stores to the leaders that planner.PlaceStateStores wants for them.
//
// A store moves once two plans in a row agree on it. Each move pauses the store's groups and queues, so the imbalance in the
// middle of a failover, or of another node's handover, should not cause one.
func (c *Coordinator) placementLoop() {
	var previous []planner.StoreMove
	for c.env.Await(c.env.Ctx, nil, c.cfg.MaintenanceEvery) == nil {
		before := previous
		previous = c.b.PlanStoreMoves()
		c.moveStores(previous, func(m planner.StoreMove) bool { return slices.Contains(before, m) })
	}
}

// moveStores carries out the selected moves of a plan, after it has saved the sessions in their state stores.
func (c *Coordinator) moveStores(plan []planner.StoreMove, selected func(planner.StoreMove) bool) {
	moves := slices.DeleteFunc(slices.Clone(plan), func(m planner.StoreMove) bool { return !selected(m) })
	if len(moves) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(c.env.Ctx, coord.Timeout)
	defer cancel()
	isMoving := func(number int) bool {
		return slices.ContainsFunc(moves, func(m planner.StoreMove) bool { return m.State && m.Number == number })
	}
	c.sessions.HandOver(ctx, isMoving, func(ctx context.Context) { c.transferStores(ctx, moves) })
}

// Evacuate saves all groups and queues of a broker that has announced its stop, and transfers its stores to other brokers. Those
// that no other broker can take stay here.
func (c *Coordinator) Evacuate(ctx context.Context) {
	c.HandOver(ctx, func(ctx context.Context) { c.transferStores(ctx, c.b.PlanStoreMoves()) })
}

// Recall saves the groups and queues that this broker still has in a state store, for the store's new leader.
func (c *Coordinator) Recall(ctx context.Context, store int) {
	c.sessions.HandOver(ctx, func(number int) bool { return number == store }, func(context.Context) {})
}

// transferStores must run inside session.Table.HandOver.
func (c *Coordinator) transferStores(ctx context.Context, moves []planner.StoreMove) {
	var moving sync.WaitGroup
	for _, m := range moves {
		moving.Go(func() { c.b.TransferStore(ctx, m) })
	}
	moving.Wait()
}
