// Package rewriteplan decides when the sealed segments of a log are replaced, and what their replacements hold. It serves the compaction of
// partitions, the erasure of keys and the merging of small segments, and does no I/O. Package rewrite is its driver; see decision 124.
//
// A replacement covers the same offsets as its inputs. Every record that it keeps has its old offset, Kafka offset, epoch and append time.
package rewriteplan

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// smallBytes is the size below which a segment is worth rewriting only to merge it.
	smallBytes = 4 << 20
	// manySegments is the number of sealed segments above which the small ones of a partition are merged.
	manySegments = 32
	// minMerged is the least number of segments that are merged for their size alone. As many of the newest are left alone.
	minMerged = 8
	// maxInputs limits the replicas that one command retires, and maxMergedBytes the work of one merge.
	maxInputs      = 1024
	maxMergedBytes = 64 << 20
)

// Run is adjacent sealed segments of a range that one segment can replace.
type Run []catalog.SealedSegment

// Base returns the run's first offset.
func (r Run) Base() ident.Offset { return r[0].Base }

// End returns the offset after the run.
func (r Run) End() ident.Offset { return r[len(r)-1].End }

// Bytes returns the size of the run.
func (r Run) Bytes() (n uint64) {
	for i := range r {
		n += r[i].Bytes
	}
	return n
}

// Runs returns the runs among a range's segments that are worth replacing: those that lose records, with their small neighbours.
func Runs(s *catalog.Settings, segments []catalog.SealedSegment, shrinks map[ident.SegmentID]bool) (runs []Run) {
	for len(segments) > 0 {
		run := firstRun(s, segments, s.SegmentLimit(), shrinks)
		if len(run) > 1 || shrinks[run[0].ID] {
			runs = append(runs, run)
		}
		segments = segments[len(run):]
	}
	return runs
}

// NextMerge returns the oldest run of small segments that crowds the catalog, or nil.
func NextMerge(t *catalog.Topic, r *catalog.Range) Run {
	if !t.Partitioned() || len(r.Segments) <= manySegments {
		return nil
	}
	for rest := r.Segments[r.SegmentsBefore(r.Floor.Offset):]; len(rest) > minMerged; {
		run := firstRun(&t.Settings, rest[:len(rest)-minMerged], min(t.Settings.SegmentLimit(), maxMergedBytes), nil)
		if len(run) >= minMerged {
			return run
		}
		rest = rest[len(run):]
	}
	return nil
}

// firstRun returns the longest run at the start of the segments, which has at least one.
func firstRun(s *catalog.Settings, segments []catalog.SealedSegment, limit uint64, shrinks map[ident.SegmentID]bool) Run {
	joins := func(g *catalog.SealedSegment) bool { return shrinks[g.ID] || g.Bytes < smallBytes }
	n, bytes := 1, segments[0].Bytes
	for ; n < min(len(segments), maxInputs); n++ {
		last, next := &segments[n-1], &segments[n]
		if bytes += next.Bytes; bytes > limit || !joins(last) || !joins(next) || !mayJoin(s, last, next) {
			break
		}
	}
	return segments[:n]
}

// mayJoin reports whether two adjacent segments may become one. A segment expires with its newest record, so both must end in the same fixed
// period. With a sliding period, repeated merges could keep a record for ever.
func mayJoin(s *catalog.Settings, a, b *catalog.SealedSegment) bool {
	period := ident.Timestamp(s.RetentionAge.Microseconds() / 4)
	return a.Epoch == b.Epoch && a.ReadableEnd() == a.End && (period == 0 || a.LastTime/period == b.LastTime/period)
}

// RangesOf returns the ranges that the leader of an active range rewrites, oldest first. Each range of a topic belongs to one leader.
func RangesOf(t *catalog.Topic, active *catalog.Range) (list []*catalog.Range) {
	chain := t.Chain(active)
	if len(chain[0].Parents) > 0 {
		for _, r := range t.Ranges {
			if r.Sealed() && r.Link == nil && active.KeyRange.Contains(r.KeyRange.First) {
				list = append(list, r)
			}
		}
	}
	return append(list, chain...)
}

// SnapshotHolders returns the active ranges that must have a snapshot of their producers in their open segments, before a range's segments
// below an offset are replaced. User records only follow a complete snapshot, so a later sealed segment that has some is as good.
func SnapshotHolders(t *catalog.Topic, r *catalog.Range, end ident.Offset) (list []*catalog.Range) {
	seen := map[ident.RangeID]bool{}
	var look func(*catalog.Range, ident.Offset)
	look = func(r *catalog.Range, from ident.Offset) {
		if seen[r.ID] || slices.ContainsFunc(r.Segments[r.SegmentsBefore(from):], func(g catalog.SealedSegment) bool { return g.Users > 0 }) {
			return
		}
		if seen[r.ID] = true; !r.Sealed() {
			list = append(list, r)
		}
		for _, id := range r.Children {
			child, _ := t.Range(id)
			look(child, 0)
		}
	}
	look(r, end)
	return list
}
