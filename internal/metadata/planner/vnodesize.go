package planner

import (
	"fmt"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// VnodeSize is the estimated size of a vnode's snapshot, which grows mostly with its sealed segments. A node that is
// new or far behind cannot receive a snapshot that exceeds the limit.
type VnodeSize struct {
	Vnode    catalog.Vnode
	Segments int
	Bytes    int64
	// Largest is the topic that takes the most space in the snapshot, and LargestBytes is that size.
	Largest      catalog.Name
	LargestBytes int64
}

// MeasureVnode returns the size of a vnode that has these topics.
func MeasureVnode(v catalog.Vnode, topics []*catalog.Topic) VnodeSize {
	size := VnodeSize{Vnode: v}
	for _, t := range topics {
		segments, bytes := t.SnapshotSize()
		size.Segments += segments
		size.Bytes += bytes
		if bytes > size.LargestBytes {
			size.Largest, size.LargestBytes = t.Name, bytes
		}
	}
	return size
}

// ShouldSplit reports whether the vnode has reached a quarter of the snapshot limit and a split would shrink it. A
// topic always stays in one vnode, so a vnode that is little more than its largest topic is left alone.
func (s VnodeSize) ShouldSplit(limit int64) bool { return s.Bytes >= limit/4 && s.divisible(limit) }

func (s VnodeSize) divisible(limit int64) bool { return s.Bytes-s.LargestBytes >= limit/32 }

// Warning returns what an operator must do about a vnode that has reached half of the snapshot limit, and "" for a
// smaller one.
func (s VnodeSize) Warning(table catalog.Table, limit int64) string {
	if s.Bytes < limit/2 {
		return ""
	}
	const shrink = "lower the retention of its topics, starting with %s, which deletes their oldest records, and raise their segment-age and segment-bytes"
	remedy := "It is split automatically once all nodes are upgraded, all vnodes have a leader and no disk is full; otherwise " + shrink
	if _, splittable := table.Child(s.Vnode); !splittable {
		remedy = "It cannot be split any further: " + shrink
	} else if !s.divisible(limit) {
		remedy = "A split would not help, because one topic fills it: " + shrink
	}
	return fmt.Sprintf("vnode %d has %d segments and is at %d%% of the snapshot limit, above which no new or lagging node can receive it. "+remedy,
		s.Vnode, s.Segments, 100*s.Bytes/limit, s.Largest.Short())
}
