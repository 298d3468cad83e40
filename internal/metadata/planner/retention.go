package planner

import (
	"iter"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Expiry identifies the sealed segments of a range that may be deleted: all up to and including Through.
type Expiry struct {
	Range   ident.RangeID
	Through ident.SegmentID
}

// Expired returns, per range, the sealed segments that retention may delete. It selects the topic's oldest
// segment repeatedly, as long as that segment is older than RetentionAge or the rest would still hold
// RetentionBytes. Parent ranges therefore expire before their children. size returns the current size of a range in
// bytes. If there is an age limit, isOld reports whether the first of a range's remaining segments exceeds it.
//
// In a partitioned topic, only age can take a partition below its share of RetentionBytes. A busy partition may use the
// room that the others leave, but cannot displace their records.
func Expired(info *catalog.Topic, s catalog.Settings, size func(*catalog.Range) uint64, isOld func([]catalog.SealedSegment) bool) []Expiry {
	tooOld := func(c *retained) bool { return s.RetentionAge > 0 && isOld(c.segments) }
	mayExpire := func(c *retained) bool {
		return len(c.segments) > 0 && (c.size-c.segments[0].Bytes >= c.share || tooOld(c))
	}
	var open []retained
	var kept uint64
	for c := range retainedLogs(info, s.RetentionBytes, size) {
		if kept += c.size; mayExpire(&c) {
			open = append(open, c)
		}
	}
	gone := map[ident.RangeID]ident.SegmentID{}
	for len(open) > 0 {
		// Find the oldest remaining segment. Append times never decrease from parent to child, and ties go to
		// the lower range ID, which is the parent.
		oldest := 0
		for i := range open {
			if open[i].segments[0].LastTime < open[oldest].segments[0].LastTime {
				oldest = i
			}
		}
		c := &open[oldest]
		g := &c.segments[0]
		if tooLarge := s.RetentionBytes > 0 && kept-g.Bytes >= s.RetentionBytes; !tooLarge && !tooOld(c) {
			break
		}
		gone[c.id], kept = g.ID, kept-g.Bytes
		if c.dropOldest(); !mayExpire(c) {
			open = slices.Delete(open, oldest, oldest+1)
		}
	}
	var list []Expiry
	for _, r := range info.Ranges {
		if through, ok := gone[r.ID]; ok {
			list = append(list, Expiry{r.ID, through})
		}
	}
	return list
}

// retained is the part of a partition, or of a range that belongs to none, that has not expired.
type retained struct {
	// segments holds the remaining sealed segments of the range id. It is empty only if later is.
	id       ident.RangeID
	segments []catalog.SealedSegment
	// later holds the following ranges of the partition.
	later       []*catalog.Range
	size, share uint64
}

// retainedLogs iterates over the topic's partitions and other ranges, each with its share of a size limit.
func retainedLogs(info *catalog.Topic, limit uint64, size func(*catalog.Range) uint64) iter.Seq[retained] {
	return func(yield func(retained) bool) {
		for i, r := range info.Ranges {
			c := retained{later: info.Ranges[i : i+1], share: shareOf(info, r, limit)}
			if r.Link != nil {
				if r.Sealed() {
					continue
				}
				c.later = info.Chain(r)
			}
			for _, r := range c.later {
				c.size += size(r)
			}
			if c.skipEmptyRanges(); !yield(c) {
				return
			}
		}
	}
}

func (c *retained) dropOldest() {
	c.size, c.segments = c.size-c.segments[0].Bytes, c.segments[1:]
	c.skipEmptyRanges()
}

func (c *retained) skipEmptyRanges() {
	for len(c.segments) == 0 && len(c.later) > 0 {
		c.id, c.segments, c.later = c.later[0].ID, c.later[0].Segments, c.later[1:]
	}
}

// shareOf returns how many bytes a range keeps under a size limit of its topic, however large the other ranges are. Only
// partitions have a share.
func shareOf(info *catalog.Topic, r *catalog.Range, limit uint64) uint64 {
	if !info.Partitioned() || r.Sealed() {
		return 0
	}
	return info.Settings.PerPartition(limit)
}

// Outlived reports whether the later segments of a range show that the first one is older than age. It serves for append
// times in the future, whose age a broker otherwise counts from its own start, so that regular restarts would keep them
// forever. A range in use seals a segment every rollAge. A gap of more than twice that may be a clock step and does not
// count, and the same amount is deducted for smaller steps.
func Outlived(segments []catalog.SealedSegment, age, rollAge time.Duration) bool {
	passed := -2 * rollAge
	for i := 1; i < len(segments) && passed <= age; i++ {
		if gap := segments[i].LastTime.Sub(segments[i-1].LastTime); gap <= 2*rollAge {
			passed += gap
		}
	}
	return passed > age
}
