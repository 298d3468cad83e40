package leader

import (
	"time"

	"github.com/quirelog/quire/internal/reading/keytable"
)

// Compaction can empty a segment moments after its last record was written. Deleting it at once would make a
// reader that lags slightly, or is reconnecting, miss changes. So it is kept for a grace period.
const (
	// gracePeriod is counted from the segment's last record, and is longer than a failover takes.
	graceTime = 10 * time.Second
	// graceFactor limits the disk space used. The period ends early once the log after the segment has reached
	// graceFactor times the compaction threshold.
	graceFactor = 4
)

// SkipGrace waives the grace period for all records appended so far. It is used when compaction is requested
// explicitly.
func (r *Range) SkipGrace() { r.ungraced = r.now() }

// pastGrace returns the prefix of oldest whose grace period has ended.
func (r *Range) pastGrace(oldest []keytable.Extent) []keytable.Extent {
	now, most := r.now(), graceFactor*worthCompacting(r.cfg.World.Topic())
	behind := r.keys.Usage().All
	for i, e := range oldest {
		behind -= e.Bytes
		if e.LastTime > r.ungraced && now.Sub(e.LastTime) < graceTime && behind < most {
			return oldest[:i]
		}
	}
	return oldest
}
