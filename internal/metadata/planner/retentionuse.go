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
// size returns the current size of a range.
func RetentionUseAt(info *catalog.Topic, appended, now ident.Timestamp, size func(*catalog.Range) uint64) (use RetentionUse) {
	s := &info.Settings
	used := func(limit uint64) float64 {
		if info.Partitioned() {
			return partitionUse(info, appended, limit, size)
		}
		return float64(bytesAfter(info, appended, size)) / float64(limit)
	}
	if s.RetentionAge > 0 {
		use = RetentionUse{"retention-age", float64(max(now.Sub(appended), 0)) / float64(s.RetentionAge)}
	}
	if s.RetentionBytes > 0 {
		if f := used(s.RetentionBytes); f >= use.Fraction {
			use = RetentionUse{"retention-bytes", f}
		}
	}
	if s.RetentionHoldBytes > 0 {
		if f := used(s.RetentionHoldBytes); f < use.Fraction {
			use = RetentionUse{"retention-hold-bytes", f}
		}
	}
	return use
}

// bytesAfter returns the size of the segments that retention deletes after the one with the given append time.
func bytesAfter(info *catalog.Topic, appended ident.Timestamp, size func(*catalog.Range) uint64) uint64 {
	var first *catalog.SealedSegment
	var total uint64
	for _, r := range info.Ranges {
		total += size(r)
		for i := range r.Segments {
			if g := &r.Segments[i]; g.LastTime < appended {
				total -= g.Bytes
			} else if first == nil || g.LastTime < first.LastTime {
				first = g
			}
		}
	}
	if first == nil {
		return 0 // the record is in an open segment
	}
	return total - first.Bytes
}

// partitionUse returns how much of a size limit is used up for the records from the given append time on, in the partition
// where they are closest to deletion. That takes both the partition's share and the topic's limit. Older segments count
// towards the limit if their partition's share protects them.
func partitionUse(info *catalog.Topic, appended ident.Timestamp, limit uint64, size func(*catalog.Range) uint64) (fraction float64) {
	// exposed describes a partition's first sealed segment from that time on: its size, and the size of the later ones.
	type exposed struct{ bytes, after uint64 }
	var list []exposed
	var kept uint64
	for c := range retainedLogs(info, limit, size) {
		left := c.size
		for len(c.segments) > 0 {
			g := &c.segments[0]
			if c.dropOldest(); g.LastTime >= appended {
				list = append(list, exposed{g.Bytes, c.size})
				break
			}
			if c.size >= c.share {
				left = c.size
			}
		}
		kept += left
	}
	share := info.Settings.PerPartition(limit)
	for _, x := range list {
		fraction = max(fraction, min(float64(x.after)/float64(share), float64(kept-x.bytes)/float64(limit)))
	}
	return fraction
}
