package leader

import (
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// Compaction can empty a segment moments after its last record was written. Deleting it at once would make a
// reader that lags slightly, or is reconnecting, miss changes. So it is kept for a grace period.
const (
	// gracePeriod is how long a compacted segment is kept for slow readers, counted from its last record. It is
	// longer than a failover takes.
	gracePeriod = 10 * time.Second
	// graceFactor limits the disk space of compacted segments that are kept for slow readers. A segment is
	// deleted early once the log after it has grown to graceFactor times the amount of garbage that triggers a
	// compaction.
	graceFactor = 4
)

// SkipGrace lets the records appended so far be deleted as soon as they are compacted, without the usual delay
// for slow readers. It is used when compaction is requested explicitly.
func (r *Leader) SkipGrace() { r.skipGraceUntil = r.LogTime() }

// pastGrace returns those of the given compacted segments, from the oldest on, that have been kept long enough
// for slow readers and may now be trimmed.
func (r *Leader) pastGrace(oldest []keyindex.Extent) []keyindex.Extent {
	now, most := r.LogTime(), graceFactor*compactionThreshold(r.cfg.Env.Topic())
	behind := r.keys.Usage().All
	for i, e := range oldest {
		behind -= e.Bytes
		if e.LastTime > r.skipGraceUntil && now.Sub(e.LastTime) < gracePeriod && behind < most {
			return oldest[:i]
		}
	}
	return oldest
}
