package kafkagroup

import (
	"maps"

	"github.com/quirelog/quire/internal/base/ident"
)

// Stamp is a commit's position in the requests of its client.
type Stamp struct {
	// Connected is when the client's connection was opened, and identifies it. The time of the request would not do,
	// because a paused node reads an old request late.
	Connected ident.Timestamp
	// Sequence counts the commits on that connection.
	Sequence uint64
}

// commitOrder decides whether a commit was sent after all that have been applied.
//
// Any node accepts a commit and forwards it, so a commit that has timed out at its client can arrive after a later one.
// Rejecting every lower offset would break consumers that rewind on purpose. A lower offset is therefore rejected only if
// it may be such a commit. If its client is still waiting, it retries on a new connection, so a wrong clock can delay a
// rewind but never lose a commit.
//
// The ages of two connections do not order their commits, because clients keep a connection to each node.
type commitOrder struct {
	// applied is when the last commit was applied.
	applied ident.Timestamp
	// last is the stamp of that commit if it was known to be the latest, and otherwise zero.
	last Stamp
}

func (o *commitOrder) isLatest(s Stamp) bool {
	if s.Connected == o.last.Connected {
		return s.Sequence >= o.last.Sequence
	}
	return s.Connected > o.applied
}

// add records that a commit has been applied.
func (o *commitOrder) add(now ident.Timestamp, s Stamp) {
	if !o.isLatest(s) {
		s = Stamp{}
	}
	o.applied, o.last = now, s
}

// standaloneOrder orders the commits from outside a group, separately for each partition. Consumers that assign their own
// partitions share a group and nothing else, so one order for all would let a busy consumer block the rewinds of the others.
//
// Only the order of all commits is stored. It is stricter than that of any partition, and so stands in for them after a load.
type standaloneOrder struct {
	all, loaded commitOrder
	// partitions has the partitions with a commit since the load.
	partitions map[partitionID]partitionOrder
}

type partitionID struct {
	topic  ident.TopicID
	number int32
}

type partitionOrder struct {
	commitOrder
	// writer identifies the connection of the last commit. It is zero if that is not known, or was a member's.
	writer ident.Timestamp
}

func (o *standaloneOrder) of(p partitionID) partitionOrder {
	if order, ok := o.partitions[p]; ok {
		return order
	}
	return partitionOrder{commitOrder: o.loaded}
}

// add records that a commit from outside the group has been applied.
func (o *standaloneOrder) add(now ident.Timestamp, s Stamp, commit []TopicOffsets) {
	if o.partitions == nil {
		o.partitions = map[partitionID]partitionOrder{}
	}
	o.all.add(now, s)
	for p := range partitionsOf(commit) {
		order := o.of(p)
		order.add(now, s)
		order.writer = s.Connected
		o.partitions[p] = order
	}
}

// addOfMember records that a member's commit has been applied.
func (o *standaloneOrder) addOfMember(commit []TopicOffsets) {
	for p := range partitionsOf(commit) {
		if order, ok := o.partitions[p]; ok {
			order.writer = 0
			o.partitions[p] = order
		}
	}
}

// trim forgets the partitions that no longer have an offset.
func (o *standaloneOrder) trim(offsets offsetTable) {
	maps.DeleteFunc(o.partitions, func(p partitionID, _ partitionOrder) bool {
		_, ok := offsets.of(p.topic).Find(p.number)
		return !ok
	})
}
