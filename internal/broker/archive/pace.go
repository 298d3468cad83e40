package archive

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
)

// Pacer limits throughput to rate bytes per second.
type Pacer struct {
	rate int64
	due  time.Time
}

// Begin sets the rate. 0 means unlimited.
func (p *Pacer) Begin(rate int64) { p.rate, p.due = rate, time.Now() }

// Wait accounts for n bytes and sleeps as long as the rate requires.
func (p *Pacer) Wait(ctx context.Context, n int) error {
	if p.rate > 0 {
		now := time.Now()
		if p.due.Before(now.Add(-time.Second)) {
			p.due = now.Add(-time.Second) // allow at most one second of burst after a slow period
		}
		p.due = p.due.Add(time.Duration(float64(n) / float64(p.rate) * float64(time.Second)))
		tasks.Pause(ctx, p.due.Sub(now))
	}
	return ctx.Err()
}

// formatBytes formats a byte count with a binary unit, such as "1.5 MiB".
func formatBytes(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	v, units := float64(n), "KMGTPE"
	i := -1
	for ; v >= unit && i < len(units)-1; i++ {
		v /= unit
	}
	return fmt.Sprintf("%.1f %ciB", v, units[i])
}
