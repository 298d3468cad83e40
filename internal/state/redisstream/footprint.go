package redisstream

import "github.com/quirelog/quire/internal/state/keyindex"

// Footprint returns the version of the oldest record that holds one of the stream's entries, or zero if it has none, and
// an estimate of the bytes that a rewrite of the stream would append.
func (s *Stream) Footprint() (oldest keyindex.Version, bytes int64) {
	s.Each(ID{}, MaxID, func(_ ID, e *Entry) bool {
		if oldest == (keyindex.Version{}) || e.At.Compare(oldest) < 0 {
			oldest = e.At
		}
		return true
	})
	return oldest, recordOverhead + s.liveBytes()
}
