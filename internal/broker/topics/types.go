package topics

import (
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// ProduceRequest is a request to append one batch to a topic.
type ProduceRequest struct {
	Topic string
	// Batch is one encoded batch. The broker takes ownership of it, even if the call fails.
	Batch []byte
	// KeyRanges is the number of key ranges by which the client splits its batches. If the topic has a
	// different number, the response lists the current range boundaries. 0 turns that off.
	KeyRanges int
	// If is a condition on the state of one key. The batch is appended only if the condition holds, and all its
	// records must have that key.
	If keyindex.Condition
	// After, if not zero, is a condition in place of If; see leader.Append.SetPredecessor.
	After uint64
	// Fence fences the earlier sessions of the batch's producer in all ranges before the batch is
	// appended. Producers that called OpenProducer do not need it. Such a batch may be overtaken by later ones.
	Fence bool
	// EarlierPartitioner is set if the outcome of an earlier attempt is unknown. It is the Result.Partitioner that the client knew then.
	EarlierPartitioner string
	// Generation and KeepGeneration are the arguments of leader.Routes.FixGeneration.
	Generation     uint32
	KeepGeneration bool
	// WantIDs asks for the IDs of the records; see leader.Append.WantIDs.
	WantIDs bool
	// UploadKey is the idempotency key of the upload that the batch belongs to, if any.
	UploadKey string
	// Priority lets a batch that the broker has built use the reserve of a full disk. Never take it from a client.
	Priority batch.Priority
	// Redriven lets the batch hold the copies of a redrive, which groups and queues skip, and large headers. Never take it from a client.
	Redriven bool
	// Accepted, if not nil, points to a flag that is set when this broker appends the batch as the leader of
	// the topic's only range. Batches submitted after that are ordered after this one, unless the leader fails
	// before they are committed.
	Accepted *atomic.Bool
}

// TopicInfo is the metadata of a topic that is visible to clients.
type TopicInfo struct {
	Name     string
	ID       ident.TopicID
	Type     catalog.TopicType
	Settings catalog.Settings
	Created  ident.Timestamp
}

// TopicDescription is the operator's view of a topic, including its ranges and segments.
type TopicDescription struct {
	TopicInfo
	Ranges []RangeDescription
	// Keys estimates how much of the topic's log is live data. It is nil unless the topic is a cache or counter
	// and the leaders of all its ranges responded.
	Keys *KeyUsage
}

// KeyUsage estimates how much of a compacted topic's log is live data, in bytes.
type KeyUsage struct {
	// Live bytes are still needed and Dead bytes are not. Reclaimable is the part of Dead that is in sealed
	// segments.
	Live, Dead, Reclaimable uint64
}

// Records returns the number of readable records in all ranges.
func (d *TopicDescription) Records() (n uint64) {
	for _, r := range d.Ranges {
		n += r.Records
	}
	return n
}

// Bytes returns the stored size of all ranges.
func (d *TopicDescription) Bytes() (n uint64) {
	for _, r := range d.Ranges {
		n += r.Bytes
	}
	return n
}

// RangeDescription is the operator's view of a range.
type RangeDescription struct {
	ID          ident.RangeID
	First, Last ident.Position
	Epoch       ident.Epoch
	// Start and End are the readable offsets [Start, End).
	Start, End ident.Offset
	Records    uint64
	Bytes      uint64
	Segments   []SegmentDescription
	// Parents are the ranges that were split or merged to create this one, and Children are the ranges that
	// replaced it. A range with children accepts no more appends.
	Parents, Children []ident.RangeID
	// ByLoad is set if the range's lower boundary was created by an automatic split due to write load.
	ByLoad bool
	// Leader names the node that was last granted leadership of an active range.
	Leader string
	// Created and Ended are the approximate times at which the range was created and replaced. Ended is 0 while the
	// range is active.
	Created, Ended ident.Timestamp
	// Origin tells how the range came to exist: "split", "load-split" or "merge". It is "created" if the
	// catalog lists no parent ranges.
	Origin string
	// Partition is the partition whose records the range holds, or nil.
	Partition *uint32
	Load
}

// SegmentDescription is the operator's view of a segment.
type SegmentDescription struct {
	ID         ident.SegmentID
	Epoch      ident.Epoch
	Start, End ident.Offset
	Sealed     bool
	Bytes      uint64
	// Nodes names the nodes known to have a complete replica. For an open segment, it names the assigned
	// replicas that are alive.
	Nodes []string
	// InBucket is set if the bucket has a verified copy of the segment. Released is set if the replicas on the nodes
	// have been given up, so that the segment is stored only in the bucket.
	InBucket, Released bool
}

// ReleasedBytes returns the size of the topic's segments that are stored only in the bucket.
func (d *TopicDescription) ReleasedBytes() (n uint64) {
	for i := range d.Ranges {
		for _, s := range d.Ranges[i].Segments {
			if s.Released {
				n += s.Bytes
			}
		}
	}
	return n
}
