package membership

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/replication/replica"
)

// Clock tells the cluster time, which one wrong clock cannot move. It is the driver of a timeofday.Agreement. On a single
// broker, the cluster time is the local clock.
type Clock struct {
	now func() time.Time
	// elapsed includes system suspends, so they do not count as steps.
	elapsed func() time.Duration
	log     *slog.Logger
	// known is closed once the cluster time is known.
	known chan struct{}
	state atomic.Pointer[clockState]

	mu        sync.Mutex
	agreement timeofday.Agreement
	nodes     int
}

// clockState is the immutable result of an update.
type clockState struct {
	// own and cluster are the origins of the local clock and of the cluster time.
	own, cluster ident.Timestamp
	known, local bool
	history      timeofday.History
	// steps counts the steps of the local clock.
	steps uint64
}

// NewClock returns a Clock that reads the local clock from now.
func NewClock(now func() time.Time, log *slog.Logger, standalone bool) *Clock {
	return newClock(now, replica.NewStopwatch().Elapsed, log, standalone)
}

func newClock(now func() time.Time, elapsed func() time.Duration, log *slog.Logger, standalone bool) *Clock {
	c := &Clock{now: now, elapsed: elapsed, log: log, known: make(chan struct{})}
	_, own := c.read()
	c.state.Store(&clockState{own: own, cluster: own, local: true})
	if standalone {
		c.assume()
	}
	return c
}

// Timestamp returns the cluster time, or the local clock's reading while that is not known. It takes a lock only when the
// local clock has just stepped. Each call checks for that, because one wrong timestamp in a log expires values for good.
func (c *Clock) Timestamp() ident.Timestamp {
	s, wall, elapsed := c.state.Load(), ident.TimestampOf(c.now()), c.elapsed()
	if !timeofday.Agree(wall, s.own.Add(elapsed)) {
		s = c.update()
		elapsed = c.elapsed()
	}
	if s.local && timeofday.Agree(wall, s.cluster.Add(elapsed)) {
		return wall
	}
	return s.cluster.Add(elapsed)
}

// Check is like Timestamp, but also reports whether the cluster time is known. It must be called periodically, so that
// drift does not add up to a step.
func (c *Clock) Check() (ident.Timestamp, bool) {
	known := c.update().known
	return c.Timestamp(), known
}

// Wait blocks until the cluster time is known or ctx is done, and reports whether it is known.
func (c *Clock) Wait(ctx context.Context) bool {
	select {
	case <-c.known:
		return true
	case <-ctx.Done():
		return false
	}
}

// History returns the steps of the cluster time and the elapsed time, as timeofday.Ages needs them.
func (c *Clock) History() (timeofday.History, time.Duration) {
	return c.state.Load().history, c.elapsed()
}

// Generation returns a number that changes when the cluster time becomes known or steps, which invalidates deadlines.
func (c *Clock) Generation() uint64 { return c.state.Load().history.Generation() }

// Steps returns how often the local clock has stepped.
func (c *Clock) Steps() uint64 { return c.state.Load().steps }

// Offset returns how far the local clock is ahead of the cluster time.
func (c *Clock) Offset() time.Duration {
	s := c.state.Load()
	return s.own.Sub(s.cluster)
}

// OffsetOf returns how far another node's clock is ahead of the cluster time, or 0 if that is not known.
func (c *Clock) OffsetOf(store ident.StoreID) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.agreement.Offset(store)
}

// report returns what other nodes pass to observe.
func (c *Clock) report() (clock, cluster ident.Timestamp) {
	if c.state.Load().known {
		cluster = c.Timestamp()
	}
	return ident.TimestampOf(c.now()), cluster
}

// observe records another node's clock, and its cluster time or 0.
func (c *Clock) observe(from ident.StoreID, clock, cluster ident.Timestamp) {
	c.mu.Lock()
	changed := c.agreement.Observe(c.elapsed(), from, clock, cluster)
	c.mu.Unlock()
	if changed {
		c.update()
	}
}

// tick updates the cluster time for a cluster of the given size.
func (c *Clock) tick(nodes int) {
	c.mu.Lock()
	c.nodes = nodes
	c.mu.Unlock()
	c.update()
}

// recall passes on the latest append time from before this process started.
func (c *Clock) recall(lastAppend ident.Timestamp) {
	c.mu.Lock()
	c.agreement.Recall(lastAppend)
	c.mu.Unlock()
	c.update()
}

// assume makes the cluster time known without waiting for more clocks.
func (c *Clock) assume() {
	c.mu.Lock()
	_, own := c.read()
	c.agreement.Assume(own)
	c.mu.Unlock()
	c.update()
}

// read returns the elapsed time and the origin of the local clock. It reads them again if the process was paused in
// between, which would look like a step.
func (c *Clock) read() (time.Duration, ident.Timestamp) {
	for {
		before, wall, after := c.elapsed(), ident.TimestampOf(c.now()), c.elapsed()
		if after-before < timeofday.Tolerance/10 {
			return after, wall.Add(-after)
		}
	}
}

func (c *Clock) update() *clockState {
	c.mu.Lock()
	elapsed, own := c.read()
	c.agreement.Update(elapsed, own, c.nodes)
	old := c.state.Load()
	s := &clockState{own: own, local: c.agreement.IsLocal(), steps: old.steps}
	if s.cluster, s.known = c.agreement.Origin(); s.known {
		s.history = old.history.With(elapsed, s.cluster)
	}
	if !timeofday.Agree(own, old.own) {
		s.steps++
	}
	c.state.Store(s)
	c.mu.Unlock()
	if s.known && !old.known {
		close(c.known)
	}
	c.logChanges(old, s)
	return s
}

func (c *Clock) logChanges(old, s *clockState) {
	if s.steps != old.steps {
		c.log.Warn("the system clock stepped", "by", s.own.Sub(old.own).Round(time.Millisecond))
	} else if old.known && !timeofday.Agree(s.cluster, old.cluster) {
		c.log.Warn("the cluster time stepped to match the clocks of most nodes", "by", s.cluster.Sub(old.cluster).Round(time.Millisecond))
	}
	if old.local && !s.local {
		c.log.Warn("the system clock differs from the cluster time and is ignored; check this machine's time synchronization",
			"ahead_by", s.own.Sub(s.cluster).Round(time.Millisecond))
	} else if s.local && !old.local {
		c.log.Info("the system clock agrees with the cluster time again")
	}
}

// clockTimeout is how long a node that has joined waits for enough clocks before it settles for those at hand.
const clockTimeout = 3 * time.Second

// awaitClusterTime blocks until the cluster time is known. The node must have joined, so that it knows all members.
func (c *Cluster) awaitClusterTime(lastAppend ident.Timestamp) {
	if c.tickClock() > 1 {
		c.Clock.recall(lastAppend)
		ctx, cancel := context.WithTimeout(c.Context, clockTimeout)
		defer cancel()
		c.Clock.Wait(ctx)
	}
	if c.Context.Err() == nil {
		c.Clock.assume()
	}
}

// lastAppendTime returns the latest append time of the local replicas, or 0.
func (c *Cluster) lastAppendTime() (last ident.Timestamp) {
	for _, s := range c.Store.Segments() {
		if s.Range != 0 { // the logs of the node itself are stamped with its own clock, which may be the wrong one
			last = max(last, s.Tail.LastTime)
		}
	}
	return last
}

// tickClock updates the cluster time, and returns the number of nodes whose clocks count.
func (c *Cluster) tickClock() int {
	nodes := 1
	for _, n := range c.Nodes() {
		if n.Store != c.Owner.Store && !n.Lost {
			nodes++
		}
	}
	c.Clock.tick(nodes)
	return nodes
}
