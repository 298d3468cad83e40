package coordinator

import "github.com/quirelog/quire/internal/broker/node"

// hookSetter is a broker that calls back into its coordinator.
type hookSetter interface {
	SetCoordinator(node.CoordinatorHooks)
}

func (c *Coordinator) setHooks() {
	c.b.SetCoordinator(node.CoordinatorHooks{
		Handle: c.handleForwarded, AskRelays: c.relays.AskAll, RetentionHolds: c.retentionHolds, Rescue: c.queues.RescueOpenJobs, HandOver: c.HandOver,
	})
}
