package topicfile

import "github.com/quirelog/quire/internal/metadata/catalog"

// losses returns a sentence for each way in which the new settings delete records that the old ones keep. It does not
// consider which records the topic has, because that can change before the settings take effect.
func losses(typ catalog.TopicType, old, next catalog.Settings) (list []string) {
	add := func(applies bool, loss string) {
		if applies {
			list = append(list, loss)
		}
	}
	values := SettingValues(next)
	compacts := typ.Compacts() || next.Compact
	retains := next.RetentionAge > 0 || next.RetentionBytes > 0
	add(tightens(old.RetentionAge, next.RetentionAge), "deletes the records that are older than "+values["retention-age"])
	add(tightens(old.RetentionBytes, next.RetentionBytes), "deletes the oldest records beyond "+values["retention-bytes"])
	// Retention deletes only whole, sealed segments, so a large segment keeps records beyond the limit.
	add(len(list) == 0 && retains && (next.SegmentAge < old.SegmentAge || next.SegmentBytes < old.SegmentBytes),
		"seals segments sooner, so retention deletes their records sooner")
	add(next.RetentionHoldBytes < old.RetentionHoldBytes && (retains || compacts),
		"lets retention or compaction delete records that groups and queues still need")
	add(next.Compact && !old.Compact, "deletes each record once a later one in its partition has the same key")
	add(next.Compact && old.Compact && next.TombstoneAge() < old.TombstoneAge(), "lets compaction remove deletes sooner, so slow readers can miss them")
	add(compacts && next.CompactAfter < old.CompactAfter, "lets compaction delete earlier changes of keys sooner")
	add(next.Evict && !old.Evict, "deletes the least recently written keys when key memory is full")
	return list
}

// tightens reports whether a limit becomes stricter. 0 means no limit.
func tightens[T ~int64 | ~uint64](old, next T) bool { return next != 0 && (old == 0 || next < old) }
