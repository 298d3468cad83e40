package keyindex

import (
	"slices"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
)

// Gaps lists the spans of a compacted log that were trimmed before one reader could read them. Compaction has
// copied their live records to later offsets. The gaps stay in the reader's cursor until it has passed those
// copies.
//
// The reader thus sees each live record once: either the original, or the first copy after the gap that
// contained it (K5). In a counter, a checkpoint record with the sum counts as a copy of all the deltas in that
// sum. A reader that hits a second gap before it has read all copies from the first may see a copy twice, but
// misses none.
type Gaps []cursors.Gap

// Visible reports whether the reader should see record v of the batch with header h. Control records are never
// visible. A copy made by compaction is visible only if the reader missed the original.
func (g Gaps) Visible(h *batch.Header, v *batch.View) bool {
	if h.Kind != batch.Restated {
		return h.Kind != batch.Control
	}
	version, at := VersionOf(h, v), keyspace.PositionOf(v.Key)
	return slices.ContainsFunc(g, func(gap cursors.Gap) bool {
		from, to := Version{gap.Epoch, gap.Offset}, Version{gap.ToEpoch, gap.ToOffset}
		// A counter's checkpoint record holds the sum of all earlier deltas. It may include deltas that the
		// reader missed, so the reader must see it even if its own version is after the span that the reader
		// skipped.
		return gap.KeyRange.Contains(at) && version.Compare(from) >= 0 && (version.Compare(to) < 0 || v.Kind == batch.Checkpoint)
	})
}

// AfterControl returns the skipped spans of the log (gaps) for which a reader still needs compacted copies,
// after it has passed the control record v in the given key range. A record from Index.EmptiedRecord declares
// that all copies of records before some location precede it, which closes the gaps before that location.
//
// The gaps of a key range are closed together or not at all, because a copy from the first gap may have been in
// the second, and been copied again from there.
func (g Gaps) AfterControl(keyRange keyspace.KeyRange, v *batch.View) Gaps {
	end, ok := parseEmptied(v)
	if !ok {
		return g
	}
	var left Gaps
	for _, gap := range g {
		both, touched := gap.KeyRange.Intersect(keyRange)
		if !touched {
			left = append(left, gap)
			continue
		}
		if end.before(Place{gap.To, gap.ToOffset}) {
			return g
		}
		for _, gap.KeyRange = range gap.KeyRange.Without(both) {
			left = append(left, gap)
		}
	}
	return left
}
