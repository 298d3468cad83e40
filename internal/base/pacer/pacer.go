// Package pacer limits the throughput of background work, such as backups, scrubbing and compaction.
package pacer

import (
	"context"
	"time"

	"golang.org/x/time/rate"

	"github.com/quirelog/quire/internal/base/tasks"
)

// Pacer keeps work at a number of bytes per second. It is safe for concurrent use. A nil Pacer has no limit.
type Pacer struct {
	limiter *rate.Limiter
	burst   time.Duration
}

// New returns a pacer, or nil if bytesPerSecond is not positive. After a slow period, it makes up for at most burst of lost time.
func New(bytesPerSecond int64, burst time.Duration) *Pacer {
	if bytesPerSecond <= 0 {
		return nil
	}
	p := &Pacer{limiter: rate.NewLimiter(0, 0), burst: burst}
	p.SetRate(bytesPerSecond)
	return p
}

// SetRate changes the rate, which must be positive.
func (p *Pacer) SetRate(bytesPerSecond int64) {
	p.limiter.SetLimit(rate.Limit(bytesPerSecond))
	p.limiter.SetBurst(max(int(float64(bytesPerSecond)*p.burst.Seconds()), 1))
}

// Reserve accounts for n bytes, and returns how long the caller must pause to keep the rate.
func (p *Pacer) Reserve(n int) (pause time.Duration) {
	if p == nil {
		return 0
	}
	now, burst := time.Now(), p.limiter.Burst()
	for ; n > 0; n -= burst { // the limiter rejects a single reservation above its burst
		pause = p.limiter.ReserveN(now, min(n, burst)).DelayFrom(now)
	}
	return pause
}

// Wait accounts for n bytes and sleeps as long as the rate requires. It returns ctx.Err().
func (p *Pacer) Wait(ctx context.Context, n int) error {
	tasks.Pause(ctx, p.Reserve(n))
	return ctx.Err()
}
