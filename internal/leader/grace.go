package leader

import (
	"time"

	"github.com/quirelog/quire/internal/reading/keytable"
)

// A compaction may empty a segment a moment after its last record. If the segment left the log then, a reader that
// is a moment behind, or is looking for another broker, would miss changes. So it stays for a grace period.
const (
	// graceTime is counted from the last record, and is longer than a failover takes.
	graceTime = 10 * time.Second
	// graceFactor bounds the space: the period ends early when the log behind the segment has so many times the
	// bytes that are worth compacting.
	graceFactor = 4
)

// SkipGrace lets all that the log has now go as soon as it is emptied: somebody has asked for the space.
func (r *Range) SkipGrace() { r.ungraced = r.now() }

// pastGrace gives those of the oldest extents whose grace period is over.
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
