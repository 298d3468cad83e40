package logreader

import (
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/status"
)

// subscribe returns a subscription, and a function that calls its Next in the background.
func (c *fakeCluster) subscribe(req SubscribeRequest) (*Subscription, func() *pending) {
	c.t.Helper()
	s, err := c.log.Subscribe(c.t.Context(), req)
	if err != nil {
		c.t.Fatal(err)
	}
	return s, func() *pending { return startRead(func() (Delivery, error) { return s.Next(c.t.Context()) }) }
}

func TestSubscriptionNeedsRecordsAndCredit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.produce("a", "b", "c")
		s, next := c.subscribe(SubscribeRequest{})
		for _, step := range []struct {
			unblock func()
			want    []string
		}{
			{func() { s.Grant(2, 1<<20) }, []string{"a", "b"}},
			{func() { s.Grant(10, 0) }, []string{"c"}},
			{func() { c.split(1); c.produce("d") }, []string{"d"}},
		} {
			p := next()
			p.wantDone(t, false)
			step.unblock()
			p.wantDone(t, true)
			c.want(p.Delivery, step.want...)
		}
		p := next()
		s.Close()
		p.wantDone(t, true)
		wantCode(t, p.err, status.Canceled)
	})
}

func TestSubscriptionRepaysByteOverdraft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFakeCluster(t)
		c.produce("a")
		c.produce("b")
		s, next := c.subscribe(SubscribeRequest{})
		s.Grant(10, 1)
		p := next()
		p.wantDone(t, true)
		c.want(p.Delivery, "a")
		size := uint64(len(p.Slices[0].Batch))
		s.Grant(0, size-1)
		p = next()
		p.wantDone(t, false)
		s.Grant(0, 1)
		p.wantDone(t, true)
		c.want(p.Delivery, "b")
	})
}

func TestOverflowPolicies(t *testing.T) {
	dropped := Gap{Reason: GapOverflow, Records: 3, Known: true}
	// overflow lets five records wait for a subscriber that has no credit and a limit of two, and then grants credit.
	overflow := func(name string, policy Overflow, check func(*testing.T, *fakeCluster, *pending, func() *pending)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newFakeCluster(t)
				s, next := c.subscribe(SubscribeRequest{Overflow: policy, QueueRecords: 2})
				p := next()
				c.produce("a", "b")
				p.wantDone(t, false)
				c.produce("c", "d", "e")
				synctest.Wait()
				s.Grant(100, 1<<20)
				p.wantDone(t, true)
				check(t, c, p, next)
			})
		})
	}
	overflow("block", OverflowBlock, func(_ *testing.T, c *fakeCluster, p *pending, _ func() *pending) {
		c.want(p.Delivery, "a", "b", "c", "d", "e")
	})
	overflow("drop oldest", OverflowDropOldest, func(t *testing.T, c *fakeCluster, p *pending, _ func() *pending) {
		c.want(p.Delivery, "d", "e")
		wantGap(t, p.Delivery, dropped)
	})
	overflow("drop newest", OverflowDropNewest, func(t *testing.T, c *fakeCluster, p *pending, next func() *pending) {
		c.want(p.Delivery, "a", "b")
		c.produce("f")
		p = next()
		p.wantDone(t, true)
		c.want(p.Delivery, "f")
		wantGap(t, p.Delivery, dropped)
	})
	overflow("disconnect", OverflowDisconnect, func(t *testing.T, _ *fakeCluster, p *pending, _ func() *pending) {
		wantCode(t, p.err, status.SlowConsumer)
	})
}
