package planner

import (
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
// RetentionBytes. Parent ranges therefore expire before their children. kept is the topic's current size in
// bytes. If there is an age limit, isOld reports whether the first of a range's remaining segments exceeds it.
func Expired(info *catalog.Topic, s catalog.Settings, kept uint64, isOld func([]catalog.SealedSegment) bool) []Expiry {
	type candidate struct {
		r    *catalog.Range
		next int
	}
	var open []*candidate
	for _, r := range info.Ranges {
		if len(r.Segments) > 0 {
			open = append(open, &candidate{r: r})
		}
	}
	gone := map[ident.RangeID]ident.SegmentID{}
	for {
		// Find the oldest remaining segment. Append times never decrease from parent to child, and ties go to
		// the lower range ID, which is the parent.
		var oldest *candidate
		for _, c := range open {
			if c.next < len(c.r.Segments) &&
				(oldest == nil || c.r.Segments[c.next].LastTime < oldest.r.Segments[oldest.next].LastTime) {
				oldest = c
			}
		}
		if oldest == nil {
			break
		}
		g := &oldest.r.Segments[oldest.next]
		tooMany := s.RetentionBytes > 0 && kept-g.Bytes >= s.RetentionBytes
		tooOld := s.RetentionAge > 0 && isOld(oldest.r.Segments[oldest.next:])
		if !tooMany && !tooOld {
			break
		}
		gone[oldest.r.ID] = g.ID
		kept -= g.Bytes
		oldest.next++
	}
	var list []Expiry
	for _, r := range info.Ranges {
		if through, ok := gone[r.ID]; ok {
			list = append(list, Expiry{r.ID, through})
		}
	}
	return list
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
