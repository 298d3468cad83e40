package client

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

func TestLongPollsLeaveCapacityForOtherRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		poll := func(ctx context.Context) {
			go func() { _, _ = c.Fetch(ctx, "orders", FromEnd(), FetchMaxWait(time.Minute)) }()
		}
		waiting, stop := context.WithCancel(t.Context())
		// fill accepts the next connection and reads a full load of long polls without responding.
		fill := func() *peer {
			for range maxLongPolls {
				poll(waiting)
			}
			p := n.accept()
			for range maxLongPolls {
				p.fetch()
			}
			return p
		}
		first := fill()
		second := fill()

		got := background(func() error { return c.Admin().DeleteTopic(t.Context(), "old") })
		first.send(wire.TypeDeleteTopicResponse, first.next(wire.TypeDeleteTopicRequest).ID, &quirev1.DeleteTopicResponse{})
		want(t, <-got, nil)

		// Finished polls free their slots.
		go drain(first)
		go drain(second)
		stop()
		synctest.Wait()
		for range 2 * maxLongPolls {
			poll(t.Context())
		}
		synctest.Wait()
		want(t, len(n.dials), 0)
	})
}

// drain discards incoming frames.
func drain(p *peer) {
	for {
		if _, err := p.r.Next(); err != nil {
			return
		}
	}
}

func TestClosedSubscriptionReleasesSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		c := n.client()
		opened := background(func() error {
			sub, err := c.Subscribe(t.Context(), "orders", FromEnd())
			if err == nil {
				want(t, c.longPolls.taken[0], 1)
				err = sub.Close()
			}
			return err
		})
		p := n.accept()
		id, _ := p.fetch()
		p.atEnd(id, 0)
		p.subscribe()
		p.next(wire.TypeCancel)
		want(t, <-opened, nil)
		want(t, c.longPolls.taken[0], 0)
	})
}
