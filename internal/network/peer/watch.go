package peer

import (
	"sync/atomic"
	"time"
)

// watch runs the keepalive checks of all connections, so that they need no timers of their own.
func (m *Mesh) watch() {
	tick := time.NewTicker(m.cfg.PingEvery / 5)
	defer tick.Stop()
	var conns []*conn
	for {
		select {
		case <-m.over.Done():
			return
		case <-tick.C:
		}
		m.mu.RLock()
		for c := range m.conns {
			conns = append(conns, c)
		}
		m.mu.RUnlock()
		now := m.clock.tick()
		for _, c := range conns {
			c.check(now)
		}
		clear(conns)
		conns = conns[:0]
	}
}

// clock measures the time during which this process was running. It stops if tick is not called in time. This
// keeps a local pause from making other nodes look dead while their messages are still unread.
type clock struct {
	began      time.Time
	maxTickGap time.Duration // how far the clock may advance past the last tick
	// ticked is the clock's value at the last tick, and lost is the total time for which the process had been
	// paused by then.
	ticked, lost atomic.Int64
}

func (c *clock) now() time.Duration {
	ran := time.Since(c.began) - time.Duration(c.lost.Load())
	return min(ran, time.Duration(c.ticked.Load())+c.maxTickGap)
}

// tick keeps the clock running and returns its value. Only one goroutine may call it.
func (c *clock) tick() time.Duration {
	now := c.now()
	c.lost.Store(int64(time.Since(c.began) - now))
	c.ticked.Store(int64(now))
	return now
}
