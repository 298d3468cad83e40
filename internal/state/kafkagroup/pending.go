package kafkagroup

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// pendingOffset is an offset of an open transaction.
type pendingOffset struct {
	Offset
	topic    ident.TopicID
	name     string
	producer int64
	// superseded is set once an offset that arrived later has been committed. As in Kafka, that one prevails.
	superseded bool
}

func (o *pendingOffset) partition() partitionID { return partitionID{o.topic, o.Partition} }

// pendingOffsets is in order of arrival.
type pendingOffsets []pendingOffset

// size is at least what the offsets add to an offsetTable, so a commit marker never exceeds MaxOffsetBytes.
func (l pendingOffsets) size() (n int) {
	for i := range l {
		n += 2*offsetOverhead + len(l[i].name) + len(l[i].Metadata)
	}
	return n
}

func partitionSet(commit []TopicOffsets) map[partitionID]bool {
	set := map[partitionID]bool{}
	for p := range partitionsOf(commit) {
		set[p] = true
	}
	return set
}

// with returns a copy in which a commit replaces its producer's earlier offsets in the same partitions.
func (l pendingOffsets) with(producer int64, commit []TopicOffsets) pendingOffsets {
	replaced := partitionSet(commit)
	l = slices.DeleteFunc(slices.Clone(l), func(o pendingOffset) bool { return o.producer == producer && replaced[o.partition()] })
	for _, t := range commit {
		for _, o := range t.Offsets {
			l = append(l, pendingOffset{Offset: o, topic: t.ID, name: t.Name, producer: producer})
		}
	}
	return l
}

// supersede records a commit outside any transaction.
func (l pendingOffsets) supersede(commit []TopicOffsets) {
	if len(l) == 0 {
		return
	}
	committed := partitionSet(commit)
	for i := range l {
		l[i].superseded = l[i].superseded || committed[l[i].partition()]
	}
}

// commit returns the offsets that a producer's commit marker stores, and supersedes those that arrived before them.
func (l pendingOffsets) commit(producer int64) (commit []TopicOffsets) {
	committed := map[partitionID]bool{}
	for i := range slices.Backward(l) {
		if o := &l[i]; committed[o.partition()] {
			o.superseded = true
		} else if o.producer == producer && !o.superseded {
			committed[o.partition()] = true
			commit = append(commit, TopicOffsets{ID: o.topic, Name: o.name, Offsets: []Offset{o.Offset}})
		}
	}
	slices.Reverse(commit)
	return commit
}

// Unstable returns the sorted partitions of each topic that have pending offsets. A consumer that started at their committed offsets
// might repeat the input of a transaction (X9).
func (s *State) Unstable() map[ident.TopicID][]int32 {
	unstable := map[ident.TopicID][]int32{}
	for _, o := range s.pending {
		unstable[o.topic] = append(unstable[o.topic], o.Partition)
	}
	for id, partitions := range unstable {
		slices.Sort(partitions)
		unstable[id] = slices.Compact(partitions)
	}
	return unstable
}

// TxnGrowth is like Growth for a transaction's commit. One pending offset for each partition is free, so that a running application
// continues when memory or storage is short.
func (s *State) TxnGrowth(commit []TopicOffsets) int {
	partitions, added := partitionSet(commit), pendingOffsets{}.with(0, commit)
	if len(added) > len(partitions) || slices.ContainsFunc(s.pending, func(o pendingOffset) bool { return partitions[o.partition()] }) {
		return added.size()
	}
	return s.Growth(commit)
}
