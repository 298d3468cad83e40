package planner

import (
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
// bytes. The age limit applies only if clockTrusted is set.
func Expired(info *catalog.Topic, s catalog.Settings, kept uint64, now ident.Timestamp, clockTrusted bool) []Expiry {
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
		tooOld := s.RetentionAge > 0 && clockTrusted && now.Sub(g.LastTime) > s.RetentionAge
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
