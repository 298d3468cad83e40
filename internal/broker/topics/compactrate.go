package topics

import (
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/replication/leader"
)

const (
	// baseCompactRate is the rate in bytes per second at which compaction reads while it keeps up. It barely affects the
	// latency of writes.
	baseCompactRate = 32 << 20
	// catchUpTime is the time in which the additional rate would clear the backlog.
	catchUpTime = 2 * time.Second
	// compactBurst is how much lost time a compaction makes up for.
	compactBurst = 10 * time.Millisecond

	// copyWindowDuration limits how much data compaction may have appended but not yet committed: as much as it
	// copies in this time at its current rate. This keeps a client's write that shares a group commit with
	// the copied records from being delayed for long. The limit is at least two batches and at most
	// maxCopyWindow bytes.
	copyWindowDuration = 2500 * time.Microsecond
	maxCopyWindow      = 1 << 20
)

// compactionPace sets the rate of a broker's compactions. It is safe for concurrent use.
type compactionPace struct {
	// fixed is the configured rate, or 0 if the rate follows the backlog.
	fixed int64
	// backlog is the sum of leader.Plan.Backlog over the ranges that are being compacted or wait for their turn.
	backlog atomic.Int64
}

// rate returns the bytes per second that compaction may read now.
func (p *compactionPace) rate() int64 {
	if p.fixed > 0 {
		return p.fixed
	}
	return baseCompactRate + p.backlog.Load()/int64(catchUpTime/time.Second)
}

// report replaces a range's contribution to the backlog, which is kept in *share.
func (p *compactionPace) report(share *int64, backlog uint64) {
	p.backlog.Add(int64(backlog) - *share)
	*share = int64(backlog)
}

// windowShare returns how much of maxCopyWindow one batch of copies occupies until it is committed. At a low rate that is
// more than its size, so that fewer batches are in flight.
func (p *compactionPace) windowShare() int64 {
	window := min(max(p.rate()/int64(time.Second/copyWindowDuration), 2*leader.CopyBytes), maxCopyWindow)
	return maxCopyWindow / (window / leader.CopyBytes)
}
