package reconcile

import "github.com/quirelog/quire/internal/catalog"

// Large says whether a range is to be split for its size. Its children begin empty.
func Large(s *catalog.Settings, r *catalog.Range) bool {
	return s.SplitRate > 0 && s.SplitBytes > 0 && sealedBytes(r) >= s.SplitBytes
}

// Full says whether a topic stores too much to do with a range less. That is half of what has its ranges split, so that
// what was split for its size is not merged at once.
func Full(t *catalog.Topic) bool {
	stored := uint64(0)
	for _, r := range t.Ranges {
		stored += sealedBytes(r)
	}
	return t.Settings.SplitBytes > 0 && stored/(t.Settings.SplitBytes/2) >= uint64(splitsByLoad(t))
}

// splitsByLoad counts those that brokers have decided and not merged again.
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
		n += r.Segments[i].Bytes
	}
	return n
}
