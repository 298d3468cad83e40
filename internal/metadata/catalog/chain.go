package catalog

import (
	"cmp"
	"fmt"
	"slices"
)

// A topic gains a partition by a split. The lower child, the heir, keeps the partition's number and continues its Kafka offsets. The
// upper child is the new partition. A partition is therefore a chain of ranges that all begin at the same key position.
//
// The first such split gives every active range a link. Ranges with links are never pruned, and fewer than MaxPartitions are sealed.

// PartitionLink places a range in the chain of ranges that make up a partition. It is immutable.
type PartitionLink struct {
	Partition uint32
	// Base is added to the range's count of user records to get a Kafka offset.
	Base uint64
}

// KafkaOffset returns the Kafka offset of the record that has the given number of user records before it in the range.
func (r *Range) KafkaOffset(userBefore uint64) uint64 {
	if r.Link == nil {
		return userBefore
	}
	return r.Link.Base + userBefore
}

// UsersBeforeEnd returns the number of user records in the range before End, including the removed ones.
func (r *Range) UsersBeforeEnd() uint64 {
	if n := len(r.Segments); n > 0 {
		return r.Segments[n-1].UserBefore + r.Segments[n-1].Users
	}
	return r.UserBefore
}

// Predecessor returns the range whose heir r is, or nil.
func (t *Topic) Predecessor(r *Range) *Range {
	if r.Link == nil || len(r.Parents) != 1 {
		return nil
	}
	if parent := t.must(r.Parents[0]); parent.Link != nil && parent.Link.Partition == r.Link.Partition {
		return parent
	}
	return nil
}

// Chain returns the ranges of r's partition up to r, oldest first.
func (t *Topic) Chain(r *Range) (chain []*Range) {
	for ; r != nil; r = t.Predecessor(r) {
		chain = append(chain, r)
	}
	slices.Reverse(chain)
	return chain
}

// ReadableChain returns the part of Chain that has the offsets from FirstOffset on.
func (t *Topic) ReadableChain(r *Range) []*Range {
	chain := t.Chain(r)
	return chain[slices.Index(chain, t.firstReadable(r)):]
}

// FirstOffset returns the first Kafka offset of the partition whose active range is r.
func (t *Topic) FirstOffset(r *Range) uint64 {
	r = t.firstReadable(r)
	return r.KafkaOffset(r.First().UserBefore)
}

// firstReadable returns the last range of r's chain that has lost its oldest records, or else the first. Earlier ranges may still
// have records that a queue holds.
func (t *Topic) firstReadable(r *Range) *Range {
	for before := t.Predecessor(r); before != nil && r.First().UserBefore == 0; before = t.Predecessor(r) {
		r = before
	}
	return r
}

// RestoredEnd is like Range.RestoredRecords for the partition whose active range is r. The result is a Kafka offset.
func (t *Topic) RestoredEnd(r *Range) uint64 {
	epoch := r.Open.Epoch
	for {
		records, before := r.RestoredRecords(), t.Predecessor(r)
		if records > 0 || before == nil {
			return r.KafkaOffset(records)
		}
		// Continue as if the predecessor had never been split.
		r = new(*before)
		r.Open = &OpenSegment{Epoch: epoch, UserBefore: before.UsersBeforeEnd()}
	}
}

// AddedPartitions returns the number of partitions that the topic has gained. They have the highest numbers.
func (t *Topic) AddedPartitions() (n uint32) {
	for _, r := range t.Ranges {
		if r.Link != nil && r.Sealed() {
			n++
		}
	}
	return n
}

// NextToSplit returns the range whose split adds the next partition: the widest, and among those the one with the lowest number.
func (t *Topic) NextToSplit() *Range {
	return slices.MaxFunc(t.Partitions(), func(a, b *Range) int {
		return cmp.Compare(a.KeyRange.Last-a.KeyRange.First, b.KeyRange.Last-b.KeyRange.First)
	})
}

// checkCount returns an error unless the topic may have the range or the partition that the split adds.
func (c Split) checkCount(t *Topic) error {
	switch {
	case c.Partitions == 0:
		return t.CheckCanSplit()
	case !t.Partitioned() || c.Partitions > MaxPartitions || c.ByLoad:
		return fmt.Errorf("%w: a split cannot give topic %s %d partitions", ErrMalformed, t.Name, c.Partitions)
	case c.Partitions != t.Settings.Partitions+1:
		return fmt.Errorf("%w: topic %s has %d partitions, expected %d", ErrConflict, t.Name, t.Settings.Partitions, c.Partitions-1)
	}
	return nil
}

// withLinks returns the topic with a link in each active range.
func (t *Topic) withLinks() *Topic {
	if t.Ranges[len(t.Ranges)-1].Link != nil {
		return t
	}
	partitions := t.Partitions()
	for i, r := range partitions {
		partitions[i] = new(*r)
		partitions[i].Link = &PartitionLink{Partition: uint32(i)}
	}
	return t.with(partitions...)
}

// addPartition makes partitions of the children of a range that was just split. The topic and those ranges must be private copies.
func (t *Topic) addPartition(parent *Range) {
	heir, added := t.must(parent.Children[0]), t.must(parent.Children[1])
	heir.Link = &PartitionLink{Partition: parent.Link.Partition, Base: parent.KafkaOffset(parent.UsersBeforeEnd())}
	heir.Compaction, parent.Compaction = parent.Compaction, nil
	added.Link = &PartitionLink{Partition: t.Settings.Partitions}
	t.Settings = t.Settings.WithPartitions(t.Settings.Partitions + 1)
	// The token of the last AlterTopic stays, so that its duplicate is still recognized. Only version 1 has none.
	t.Version, t.Token = t.Version+1, cmp.Or(t.Token, t.ID)
}

// checkLinks verifies that the links, if there are any, give each partition one chain with contiguous offsets. The lineage must be valid.
func (t *Topic) checkLinks() error {
	if !slices.ContainsFunc(t.Ranges, func(r *Range) bool { return r.Link != nil }) {
		return nil
	}
	active := make([]bool, t.Settings.Partitions)
	for _, r := range t.Ranges {
		switch link := r.Link; {
		case link == nil && r.Sealed(): // it ended before the topic had partitions
		case link == nil || link.Partition >= t.Settings.Partitions || active[link.Partition]:
			return fmt.Errorf("range %v has no partition number of its own below partitions=%d", r.ID, t.Settings.Partitions)
		case link.Base != 0 && t.Predecessor(r) == nil:
			return fmt.Errorf("range %v begins partition %d, but has the offset base %d", r.ID, link.Partition, link.Base)
		case !r.Sealed():
			active[link.Partition] = true
		default:
			heir, end := t.must(r.Children[0]), r.KafkaOffset(r.UsersBeforeEnd())
			if len(r.Children) != 2 || t.Predecessor(heir) != r || heir.Link.Base != end {
				return fmt.Errorf("range %v does not continue partition %d at offset %d", heir.ID, link.Partition, end)
			}
		}
	}
	return nil
}
