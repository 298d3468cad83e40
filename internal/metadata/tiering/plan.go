package tiering

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Task is a segment that this node must upload, release or both.
type Task struct {
	Range   ident.RangeID
	Segment ident.SegmentID
	// LastTime is the append time of the segment's last batch.
	LastTime ident.Timestamp
}

// Plan returns this node's tasks for a topic, oldest first. The plan stays valid until the topic, the bucket's
// record or the set of live nodes changes, or until the returned time if that is not 0.
func (e *Env) Plan(t *catalog.Topic) (tasks []Task, until ident.Timestamp) {
	if !t.Settings.Tiered() || !e.Usable() {
		return nil, 0
	}
	for _, l := range e.localSegments(t) {
		switch {
		case !e.uploads(l.SealedSegment):
		case !e.stored(l.Object) || l.due && !e.Bucket.Contested:
			tasks = append(tasks, Task{l.in, l.ID, l.LastTime})
		case until == 0 && !l.due && !l.pinned && t.Settings.LocalAge > 0:
			until = e.written(t, l.SealedSegment).Add(t.Settings.LocalAge) + 1
		}
	}
	return tasks, until
}

func (e *Env) written(t *catalog.Topic, g *catalog.SealedSegment) ident.Timestamp {
	if e.Written == nil {
		return g.LastTime
	}
	return e.Written(t.ID, g)
}

// uploads reports whether this node is responsible for uploading and releasing a segment. The responsible node is the
// first live replica, starting at a slot that depends on the segment, so that the replicas of a range share the work.
func (e *Env) uploads(g *catalog.SealedSegment) bool {
	for i := range g.Replicas {
		s := g.Replicas[(uint64(g.End)+uint64(g.ID)+uint64(i))%uint64(len(g.Replicas))]
		if s == e.Self || !s.IsZero() && e.Alive(s) {
			return s == e.Self
		}
	}
	return false
}

// stored reports whether o is committed and owned by this cluster, so that the segment's replicas may be released. An
// inherited object does not qualify, because its owner may delete it.
func (e *Env) stored(o *catalog.Object) bool {
	return o.Committed() && (e.Bucket.Owns(o.Owner) || e.broken == ruleReleaseOwned)
}

// localSegment is a sealed segment that still has replicas.
type localSegment struct {
	*catalog.SealedSegment
	in ident.RangeID
	// pinned is set if a failover may read the segment, so that its replicas must be kept. due is set if the segment is
	// not pinned and exceeds the topic's local-age or local-bytes.
	pinned, due bool
}

// localSegments returns the topic's sealed segments that have replicas, oldest first.
func (e *Env) localSegments(t *catalog.Topic) (list []localSegment) {
	pinned := RecoverySegments(t)
	for _, r := range t.Ranges {
		for i := range r.Segments {
			if g := &r.Segments[i]; !g.Released() {
				list = append(list, localSegment{SealedSegment: g, in: r.ID, pinned: pinned[g.ID] && e.broken != ruleKeepRecovery})
			}
		}
	}
	slices.SortFunc(list, func(a, b localSegment) int {
		return cmp.Or(cmp.Compare(a.LastTime, b.LastTime), cmp.Compare(a.ID, b.ID))
	})
	s, bytes := &t.Settings, uint64(0)
	for i := range slices.Backward(list) {
		l := &list[i]
		bytes += l.Bytes
		tooLarge := s.LocalBytes > 0 && bytes > s.LocalBytes
		tooOld := s.LocalAge > 0 && e.ClockOK && e.Now.Sub(e.written(t, l.SealedSegment)) > s.LocalAge
		l.due = !l.pinned && (tooLarge || tooOld || e.broken == ruleLocalLimit)
	}
	return list
}

// RecoverySegments returns the sealed segments that a new leader may read to recover the producer state; see
// leader.Recovery.Producers. The leader reads backwards until it finds a complete snapshot, and continues in the parent
// ranges if its own range has none. User records are only appended after a complete snapshot, so the search ends at the
// newest segment that has user records. The open segment does not count, since it may be empty or lose its tail.
func RecoverySegments(t *catalog.Topic) map[ident.SegmentID]bool {
	pinned, seen := map[ident.SegmentID]bool{}, map[ident.RangeID]bool{}
	var search func(*catalog.Range)
	search = func(r *catalog.Range) {
		seen[r.ID] = true
		for i := range slices.Backward(r.Segments) {
			if pinned[r.Segments[i].ID] = true; r.Segments[i].Users > 0 {
				return
			}
		}
		for _, id := range r.Parents {
			if parent, ok := t.Range(id); ok && !seen[id] {
				search(parent)
			}
		}
	}
	for _, r := range t.Ranges {
		if !r.Sealed() {
			search(r)
		}
	}
	return pinned
}

// Usage describes where the sealed segments of some topics are stored. Sizes count one replica.
type Usage struct {
	// Topics is the number of topics that are tiered or have objects.
	Topics int
	// LocalBytes is the size of the segments on the nodes, and BucketBytes of those in the bucket. A segment can
	// count towards both. ReleasedBytes is the size of those that are only in the bucket.
	LocalBytes, BucketBytes, ReleasedBytes uint64
	// BacklogSegments and BacklogBytes measure the segments that wait for their upload. BacklogSince is the last
	// append time of the oldest one, or 0.
	BacklogSegments, BacklogBytes uint64
	BacklogSince                  ident.Timestamp
}

// UsageOf returns the usage of one topic, which is zero unless the topic is tiered or has objects.
func UsageOf(t *catalog.Topic) (u Usage) {
	if !t.Settings.Tiered() && !t.HasObjects() {
		return u
	}
	u.Topics = 1
	for _, r := range t.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i]
			if g.Released() {
				u.ReleasedBytes += g.Bytes
			} else {
				u.LocalBytes += g.Bytes
			}
			switch {
			case g.Object.Committed():
				u.BucketBytes += g.Bytes
			case t.Settings.Tiered():
				u.Add(Usage{BacklogSegments: 1, BacklogBytes: g.Bytes, BacklogSince: g.LastTime})
			}
		}
	}
	return u
}

// Add adds the usage of other topics to u.
func (u *Usage) Add(o Usage) {
	u.Topics += o.Topics
	u.LocalBytes += o.LocalBytes
	u.BucketBytes += o.BucketBytes
	u.ReleasedBytes += o.ReleasedBytes
	u.BacklogSegments += o.BacklogSegments
	u.BacklogBytes += o.BacklogBytes
	if u.BacklogSince == 0 || o.BacklogSince != 0 && o.BacklogSince < u.BacklogSince {
		u.BacklogSince = o.BacklogSince
	}
}
