package catalog

import (
	"cmp"
	"slices"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// Topic is the metadata of a topic. A topic that is deleted and recreated gets a new ID. Topic is immutable:
// commands replace it with a modified copy.
type Topic struct {
	ID       ident.TopicID
	Name     Name
	Type     TopicType
	Settings Settings
	// Version starts at 1 and increases with each change of settings.
	Version uint64
	// Token is the idempotency token of the AlterTopic that produced this version, or zero in version 1.
	Token   ident.Incarnation
	Created ident.Timestamp
	// Sessions is the number of producer sessions opened so far.
	Sessions uint64
	// KafkaTxns is set before the topic's first Kafka transaction. Only then do its readers need the stable offsets.
	KafkaTxns bool
	// Deferred holds the settings that wait for more nodes.
	Deferred Deferred
	// Erased is the number of finished erasures. Erasures lists the others, whose numbers continue from there.
	Erased   uint64
	Erasures []Erasure
	// Ranges is sorted by ID. The ranges that are not sealed cover the keyspace without overlap.
	Ranges []*Range
}

// Range returns the topic's range with the given ID.
func (t *Topic) Range(id ident.RangeID) (*Range, bool) {
	i, ok := t.find(id)
	if !ok {
		return nil, false
	}
	return t.Ranges[i], true
}

func (t *Topic) find(id ident.RangeID) (int, bool) {
	return slices.BinarySearchFunc(t.Ranges, id, func(r *Range, id ident.RangeID) int {
		return cmp.Compare(r.ID, id)
	})
}

// must returns a range that is known to exist, and panics if it does not.
func (t *Topic) must(id ident.RangeID) *Range {
	r, ok := t.Range(id)
	if !ok {
		panic("catalog: topic " + t.Name.String() + " is missing range " + id.String())
	}
	return r
}

// ActiveRanges returns the number of ranges that accept appends.
func (t *Topic) ActiveRanges() int {
	n := 0
	for _, r := range t.Ranges {
		if !r.Sealed() {
			n++
		}
	}
	return n
}

// has reports whether the segment belongs to the topic.
func (t *Topic) has(id ident.SegmentID) bool {
	return slices.ContainsFunc(t.Ranges, func(r *Range) bool { return r.Stored(id) != nil })
}

// Route returns the active range that covers the key position p.
func (t *Topic) Route(p ident.Position) *Range {
	for _, r := range t.Ranges {
		if !r.Sealed() && r.KeyRange.Contains(p) {
			return r
		}
	}
	return nil // unreachable for a valid topic, whose active ranges cover the keyspace
}

// Lineage returns a range and the ranges that it descends from through splits and merges, oldest first.
// Ancestors that the catalog has dropped are omitted.
func (t *Topic) Lineage(r *Range) []*Range {
	list := []*Range{r}
	for i := 0; i < len(list); i++ {
		for _, id := range list[i].Parents {
			if in, ok := t.Range(id); ok && !slices.Contains(list, in) {
				list = append(list, in)
			}
		}
	}
	slices.SortFunc(list, func(a, b *Range) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// ReadByKey reports whether the topic's ranges maintain a key index.
func (t *Topic) ReadByKey() bool { return t.Type != Log || t.Settings.KeyIndex }

// Compacts reports whether topics of this type are compacted, which removes obsolete records from their oldest
// segments.
func (t TopicType) Compacts() bool { return t == Cache || t == Counter }

// with returns a copy of t in which the given ranges replace the ranges with the same IDs.
func (t *Topic) with(ranges ...*Range) *Topic {
	next := *t
	next.Ranges = slices.Clone(t.Ranges)
	for _, r := range ranges {
		i, _ := next.find(r.ID)
		next.Ranges[i] = r
	}
	return &next
}

// Owner identifies the process that may append to a range, by its store and its process ID. A restarted process
// is a different owner.
type Owner struct {
	Store   ident.StoreID
	Process ident.Incarnation
}

// IsZero reports whether o is unset.
func (o Owner) IsZero() bool { return o == Owner{} }

// Range is a contiguous part of a topic's keyspace, with the segments that hold its records. Like Topic, it is
// immutable.
type Range struct {
	ID       ident.RangeID
	KeyRange keyspace.KeyRange
	// Epoch is the range's current leader epoch, and Owner is the process that leads the range in that epoch.
	Epoch ident.Epoch
	Owner Owner
	// Version starts at 1 and increases with each leader change, each segment roll and the sealing of the
	// range.
	Version uint64
	// Parents lists the remembered ranges that this one was created from: one for a split, two for a merge.
	// Children lists the ranges created from this one, in key order; only a sealed range has children.
	Parents, Children []ident.RangeID
	// Start is the first retained offset, and UserBefore is the number of user records before it.
	Start      ident.Offset
	UserBefore uint64
	// LastTime is the append time of the last sealed batch, even if that has been trimmed. After a restart the
	// leader assigns no earlier append time, so timestamps in the range never move backwards.
	LastTime ident.Timestamp
	// Segments lists the sealed segments from Start on, oldest first. They are contiguous and non-empty. Their IDs
	// ascend, unless some are replacements.
	Segments []SealedSegment
	// Open is the segment that accepts appends; it starts where Segments ends. It is nil once the range is
	// sealed by a split or merge. A sealed range stays in the lineage even after its records are removed.
	Open *OpenSegment
	// ByLoad is set if the range's lower boundary was created by a split for write load. When the load
	// subsides, the range is merged with its lower neighbour.
	ByLoad bool
	// Floor is the offset below which an operator has removed the records from readers' view; see RaiseFloors.
	// It is at most End. Unlike Start, it can lie inside a segment, and it does not change when retention moves
	// Start past it.
	Floor Floor
	// Link is nil unless the topic has gained partitions; see Topic.Partitions.
	Link *PartitionLink
	// Replacements counts the attempts to replace segments, and Replacing is the unfinished one, or nil; see BeginReplace.
	Replacements uint64
	Replacing    *ReplaceAttempt
	// Compaction is set in the active range of a partition that has been compacted.
	Compaction *Compaction
	// Sweep is nil unless the range had records when one of the topic's unfinished erasures was requested.
	Sweep *Sweep
}

// Sealed reports whether the range has permanently stopped accepting appends.
func (r *Range) Sealed() bool { return r.Open == nil }

// End returns the offset after the last sealed record. For an active range, this is the base offset of the open
// segment.
func (r *Range) End() ident.Offset {
	switch n := len(r.Segments); {
	case r.Open != nil:
		return r.Open.Base
	case n > 0:
		return r.Segments[n-1].End
	default:
		return r.Start
	}
}

// All returns the range's segments, oldest first, including the open one.
func (r *Range) All() []OpenSegment {
	list := make([]OpenSegment, 0, len(r.Segments)+1)
	for i := range r.Segments {
		list = append(list, r.Segments[i].OpenSegment)
	}
	if r.Open != nil {
		list = append(list, *r.Open)
	}
	return list
}

// Stored returns the sealed segment, open segment or unfinished replacement with the given ID, or nil.
func (r *Range) Stored(id ident.SegmentID) *OpenSegment {
	switch sealed := r.Segment(id); {
	case sealed != nil:
		return &sealed.OpenSegment
	case r.Open != nil && r.Open.ID == id:
		return r.Open
	case r.Replacing != nil && r.Replacing.ID == id:
		return &r.Replacing.OpenSegment
	}
	return nil
}

// allStored iterates over the segments that Stored finds.
func (r *Range) allStored(yield func(*OpenSegment) bool) {
	for i := range r.Segments {
		if !yield(&r.Segments[i].OpenSegment) {
			return
		}
	}
	if (r.Open == nil || yield(r.Open)) && r.Replacing != nil {
		yield(&r.Replacing.OpenSegment)
	}
}

// SegmentsBefore returns the number of sealed segments that end at or before an offset.
func (r *Range) SegmentsBefore(at ident.Offset) int {
	return sort.Search(len(r.Segments), func(i int) bool { return at < r.Segments[i].End })
}

// EpochAt returns the epoch of the segment that contains o, or the range's epoch if no segment does.
func (r *Range) EpochAt(o ident.Offset) ident.Epoch {
	if open, ok := r.Find(o); ok {
		return open.Epoch
	}
	return r.Epoch
}

// Find returns the segment that contains an offset. Any offset beyond the sealed segments maps to the open
// segment.
func (r *Range) Find(at ident.Offset) (OpenSegment, bool) {
	if at < r.Start {
		return OpenSegment{}, false
	}
	switch i := r.SegmentsBefore(at); {
	case i < len(r.Segments):
		return r.Segments[i].OpenSegment, true
	case r.Open != nil:
		return *r.Open, true
	default:
		return OpenSegment{}, false
	}
}

// OpenSegment is the metadata that a segment has from the moment it is opened.
type OpenSegment struct {
	ID ident.SegmentID
	// Epoch is the epoch of the leader that writes the segment.
	Epoch ident.Epoch
	// Base is the offset of the first record, and UserBefore is the number of user records in the range before
	// it.
	Base       ident.Offset
	UserBefore uint64
	// Chain is the running checksum of all earlier batches: the previous segment's NextChain, or 0 for a range's
	// first segment.
	Chain uint64
	// Replicas lists the segment's 1 to MaxSlots replica slots. The stores are distinct and include the
	// writer's. A vacant slot is zero and still counts towards the total from which the majority is computed
	// (R3). The slice is never modified in place. It is empty only in a sealed segment that is stored in the
	// bucket alone; see Released.
	Replicas []ident.StoreID
}

// SealedSegment is a segment that is never written again.
type SealedSegment struct {
	OpenSegment
	Seal
	// Object is the segment's copy in the bucket, or nil if no upload has begun.
	Object *Object
	// Times is the summary of the producers' times, or nil if there is none yet; see NoteTimes.
	Times []TimeBlock
	// Replacement is nil for a segment that the range's leader has written.
	Replacement *Replacement
}

// Seal describes the final contents of a segment.
type Seal struct {
	// End is the offset after the last record.
	End ident.Offset
	// Digest is the running checksum up to and including the last batch.
	Digest uint64
	// Users is the number of records in the segment that clients wrote, excluding the broker's internal
	// records.
	Users uint64
	Bytes uint64
	// LastTime is the append time of the last batch.
	LastTime ident.Timestamp
}

// EmptySeal returns the seal for a segment without records.
func EmptySeal(s OpenSegment) Seal { return Seal{End: s.Base, Digest: s.Chain} }

// Retired is a segment replica that is no longer needed and whose deletion its store has not yet confirmed
// (D7).
type Retired struct {
	Segment ident.SegmentID
	Topic   ident.TopicID
	Store   ident.StoreID
}

// Tombstone records a deleted topic, so that a reader with an old cursor learns of the deletion.
type Tombstone struct {
	ID      ident.TopicID
	Name    Name
	Deleted ident.Timestamp
}

// Namespace is a scope of topic names.
type Namespace struct {
	Tenant, Namespace string
}
