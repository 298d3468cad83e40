package catalog

// SnapshotSize returns the number of the topic's sealed segments and an estimate of its size in a snapshot. It
// assumes that all segments of a range encode to the same size as the newest one, so its cost depends only on
// the number of ranges.
func (t *Topic) SnapshotSize() (segments int, bytes int64) {
	const frame = 3 // the tag and length of an item in its chunk
	bytes = int64(topicItem(t).SizeVT() + frame)
	bytes += int64(t.erasingKeys() * (len(KeyDigest{}) + frame))
	for _, r := range t.Ranges {
		bytes += int64(rangeItem(r).SizeVT() + frame)
		if n := len(r.Segments); n > 0 {
			segments += n
			bytes += int64(n) * int64(segmentItem(r.Segments[n-1]).SizeVT()+frame)
		}
	}
	return segments, bytes
}
