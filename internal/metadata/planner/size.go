package planner

import "github.com/quirelog/quire/internal/metadata/catalog"

// Large reports whether a range should be split because of its size. Its children start empty. Segments that are only in
// the bucket take no disk space and do not count, but a tiered range is split well before it reaches the limit
// on its number of segments.
func Large(s *catalog.Settings, r *catalog.Range) bool {
	return s.SplitRate > 0 && s.SplitBytes > 0 && (sealedBytes(r) >= s.SplitBytes || s.Tiered() && len(r.Segments) >= catalog.MaxSegments/2)
}

// TooLargeToMerge reports whether a topic stores too much data for two of its ranges to be merged. The
// threshold is half of the split-bytes setting, multiplied by the number of automatic splits in effect. This
// keeps a range that was split for its size from being merged again at once.
func TooLargeToMerge(t *catalog.Topic) bool {
	stored := uint64(0)
	for _, r := range t.Ranges {
		stored += sealedBytes(r)
	}
	return t.Settings.SplitBytes > 0 && stored/(t.Settings.SplitBytes/2) >= uint64(splitsByLoad(t))
}

// splitsByLoad returns the number of automatic splits that have not been undone by a merge.
func splitsByLoad(t *catalog.Topic) (n int) {
	for _, r := range t.Ranges {
		if r.ByLoad && !r.Sealed() {
			n++
		}
	}
	return n
}

func sealedBytes(r *catalog.Range) (n uint64) {
	for i := range r.Segments {
		if g := &r.Segments[i]; !g.Released() {
			n += g.Bytes
		}
	}
	return n
}
