package leader

import "github.com/quirelog/quire/internal/state/keyindex"

// A quiet cache seals a small segment every segment-age, and would take years to collect enough garbage for a compaction.
// Each segment costs a file, a catalog entry and time at every restart, so many small ones are compacted too.

const (
	// minFragments is the number of small segments from which they are compacted.
	minFragments = 64
	// maxFragmentBytes is the mean size below which segments count as small.
	maxFragmentBytes = 256 << 10
)

// fragmentsEnd returns the end of the longest prefix of the sealed segments that has many small segments, or false if there
// is none.
func (r *Leader) fragmentsEnd(sealed []keyindex.Extent) (end keyindex.Place, ok bool) {
	small := min(maxFragmentBytes, r.rollBytes()/8) // the segments that a compaction fills must not count as small
	var count, bytes uint64
	for i := range sealed {
		e := &sealed[i]
		if e.Emptied {
			continue
		}
		if count, bytes = count+1, bytes+e.Bytes; count >= minFragments && bytes < count*small {
			end, ok = keyindex.Place{Range: e.Range, Offset: e.End}, true
		}
	}
	return end, ok
}
