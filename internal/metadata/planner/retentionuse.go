package planner

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// RetentionUse says how close retention is to a record that a group or queue has not finished.
type RetentionUse struct {
	// Setting names the setting that keeps the record longest. It is empty if retention never deletes the record.
	Setting string
	// Fraction is how much of that setting is used up. Retention may delete the record once it has reached 1.
	Fraction float64
}

// RetentionUseAt returns how close retention is to deleting a record with the given append time, by the rules of Expired.
// openBytes is the size of the topic's open segments.
func RetentionUseAt(info *catalog.Topic, appended, now ident.Timestamp, openBytes uint64) (use RetentionUse) {
	s := &info.Settings
	newer := float64(bytesAfter(info, appended, openBytes))
	if s.RetentionAge > 0 {
		use = RetentionUse{"retention-age", float64(max(now.Sub(appended), 0)) / float64(s.RetentionAge)}
	}
	if s.RetentionBytes > 0 && newer/float64(s.RetentionBytes) >= use.Fraction {
		use = RetentionUse{"retention-bytes", newer / float64(s.RetentionBytes)}
	}
	if s.RetentionHoldBytes > 0 && newer/float64(s.RetentionHoldBytes) < use.Fraction {
		use = RetentionUse{"retention-hold-bytes", newer / float64(s.RetentionHoldBytes)}
	}
	return use
}

// bytesAfter returns the size of the segments that retention deletes after the one with the given append time.
func bytesAfter(info *catalog.Topic, appended ident.Timestamp, openBytes uint64) uint64 {
	var first *catalog.SealedSegment
	total := openBytes
	for _, r := range info.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i]
			if g.LastTime < appended {
				continue
			}
			if total += g.Bytes; first == nil || g.LastTime < first.LastTime {
				first = g
			}
		}
	}
	if first == nil {
		return 0 // the record is in an open segment
	}
	return total - first.Bytes
}
