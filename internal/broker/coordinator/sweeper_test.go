package coordinator_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/statestore"
)

func TestQueueForgetsFormerStoreDespiteLatePage(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		var late atomic.Pointer[operation]
		c.intercept(func(op operation) error {
			if op.storesValue() && late.CompareAndSwap(nil, &op) {
				return errLost
			}
			op.apply()
			return nil
		})
		c.produceDelayed(20*time.Second, "a")
		c.readAll()
		eventually(t, "the write of a page", func() bool { return late.Load() != nil })
		c.mustMove(1)
		w := newWorker(c)
		w.ackAll("a")
		c.wantNoPages()
		late.Load().apply()
		c.wantNoPages()

		// From now on, the queue does not depend on that store.
		c.intercept(func(op operation) error {
			if op.topic == statestore.SideStore(0) {
				t.Errorf("the queue still uses %s", op.topic)
			}
			op.apply()
			return nil
		})
		c.produceDelayed(20*time.Second, "b")
		w.ackAll("b")
	})
}
