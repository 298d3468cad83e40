package membership

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/replica"
)

// maxJump is how far the wall clock may diverge from elapsed time before it is no longer trusted.
const maxJump = time.Minute

// Clock is a wall clock that detects jumps and limits skew relative to other nodes. Age-based retention is
// suspended while the wall clock differs from elapsed time by more than a minute, because deletions cannot be
// undone. It resumes when the clock is corrected or the process restarts. A system suspend does not count as a
// jump.
type Clock struct {
	now func() time.Time
	// base is the wall time at creation, and elapsed returns the time since then, including system suspends.
	base    time.Time
	elapsed func() time.Duration

	// ahead is the correction, in microseconds, that is subtracted from the wall clock. If the local clock runs
	// more than maxAhead ahead of the cluster's median clock, it is the excess. Otherwise it is zero.
	ahead atomic.Int64

	mu        sync.Mutex
	untrusted bool
	others    map[ident.StoreID]otherClock
	// unused is the number of samples received since the median was last computed.
	unused int
}

// otherClock is the latest sample of another node's clock: how many microseconds it is ahead of the local
// clock, and when that was measured.
type otherClock struct {
	by    int64
	heard time.Duration // monotonic time at which the sample was received
}

const (
	// maxAhead is how far the clock may run ahead of the cluster's median before it is corrected. This keeps
	// one wrong clock from expiring values early (K6).
	maxAhead = int64(time.Second / time.Microsecond)
	// clockSampleTTL is how long a sample of another node's clock stays valid.
	clockSampleTTL = 10 * time.Second
	// mediansPerRound limits how often the median is computed in one round of samples from all nodes. Computing it for
	// each sample would take time quadratic in the number of nodes.
	mediansPerRound = 4
)

// NewClock returns a Clock that reads the wall time from now.
func NewClock(now func() time.Time) *Clock {
	return &Clock{now: now, elapsed: replica.NewStopwatch().Elapsed, base: now()}
}

// Timestamp returns the wall time, capped at one second ahead of the cluster's median.
func (c *Clock) Timestamp() ident.Timestamp {
	return ident.TimestampOf(c.now()) - ident.Timestamp(c.ahead.Load())
}

// Observe records another node's wall time and updates the skew correction. With an even number of clocks, the
// slower of the two middle ones is the median.
func (c *Clock) Observe(store ident.StoreID, theirs ident.Timestamp) {
	now := c.elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.others == nil {
		c.others = map[ident.StoreID]otherClock{}
	}
	c.others[store] = otherClock{int64(theirs - ident.TimestampOf(c.now())), now}
	if c.unused++; c.unused*mediansPerRound < len(c.others) {
		return
	}
	c.unused = 0
	all := []int64{0}
	for s, o := range c.others {
		if now-o.heard > clockSampleTTL {
			delete(c.others, s)
			continue
		}
		all = append(all, o.by)
	}
	slices.Sort(all)
	c.ahead.Store(max(0, -all[(len(all)-1)/2]-maxAhead))
}

// Check returns the corrected wall time and reports whether it can be trusted.
func (c *Clock) Check() (ident.Timestamp, bool) {
	now := c.now()
	jump := now.Round(0).Sub(c.base.Round(0)) - c.elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.untrusted = jump.Abs() > maxJump
	return ident.TimestampOf(now) - ident.Timestamp(c.ahead.Load()), !c.untrusted
}
