package queue

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// scanRetryInterval is the pause after a failed scan of the schedule.
const scanRetryInterval = 100 * time.Millisecond

// ScanTimer tracks when the schedule must next be scanned for records that have become due. At most one scan runs at a
// time. Dispatcher.StartScan starts it, and the driver must end it with Finish.
type ScanTimer struct {
	// due is the earliest due time of the records that no finished or running scan covers, or 0 if there are none.
	due     ident.Timestamp
	running bool
	// from is where the running scan has started.
	from ident.Timestamp
	// retryAt is the earliest time at which a failed scan is repeated.
	retryAt time.Duration
}

// Add records that the schedule holds a record that is due at the given time.
func (t *ScanTimer) Add(due ident.Timestamp) {
	if t.due == 0 || due < t.due {
		t.due = due
	}
}

// Invalidate makes the next scan start as soon as possible and from the beginning, because the schedule may hold any
// record.
func (t *ScanTimer) Invalidate() { t.Add(1) }

// IsSet reports whether a further scan will be needed.
func (t *ScanTimer) IsSet() bool { return t.due != 0 }

// Running reports whether a scan has started and not finished.
func (t *ScanTimer) Running() bool { return t.running }

func (t *ScanTimer) start(in Conditions) (from ident.Timestamp, ok bool) {
	if t.running || !t.IsSet() || t.due > in.Day || in.Now < t.retryAt {
		return 0, false
	}
	t.running, t.from, t.due = true, t.due, 0
	return t.from, true
}

// Finish ends the running scan. A scan that has failed is repeated after a pause.
func (t *ScanTimer) Finish(now time.Duration, failed bool) {
	if t.running = false; failed {
		t.Add(t.from)
		t.retryAt = now + scanRetryInterval
	}
}
