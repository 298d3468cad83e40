package topics

import (
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
)

// ProduceRequest appends one batch to a topic.
type ProduceRequest struct {
	Topic string
	// Batch is one encoded batch. It belongs to the broker from the call on,
	// also when the call fails.
	Batch []byte
	// KeyRanges is into how many key ranges the client cuts its batches; 0 wants no hints.
	KeyRanges int
	// If is what must hold of the key that all records have, for any to be appended.
	If leader.Condition
	// Fence fences the earlier sessions of the batch's producer in all ranges before the batch is
	// appended. Producers that called OpenProducer do not need it. Such a batch may be overtaken by later ones.
	Fence bool
	// UploadKey is the idempotency key of the upload that the batch belongs to, if any.
	UploadKey string
}

// TopicInfo is what anyone may know of a topic.
type TopicInfo struct {
	Name     string
	ID       ident.TopicID
	Type     catalog.TopicType
	Settings catalog.Settings
	Created  ident.Timestamp
}

// TopicDescription is a topic as an operator sees it.
type TopicDescription struct {
	TopicInfo
	Ranges []RangeDescription
	// Keys is of a cache or a counter whose leaders have answered, else nil.
	Keys *KeyUsage
}

// KeyUsage says about what the bytes of a log that is read by key are worth.
type KeyUsage struct {
	// Live are still needed. Reclaimable are those of the Dead that are in sealed segments.
	Live, Dead, Reclaimable uint64
}

// Records and Bytes sum over the ranges what is readable now.
func (d *TopicDescription) Records() (n uint64) {
	for _, r := range d.Ranges {
		n += r.Records
	}
	return n
}

// Bytes is the sum of the ranges' bytes on disk.
func (d *TopicDescription) Bytes() (n uint64) {
	for _, r := range d.Ranges {
		n += r.Bytes
	}
	return n
}

// RangeDescription is a range as an operator sees it.
type RangeDescription struct {
	ID          ident.RangeID
	First, Last ident.Position
	Epoch       ident.Epoch
	// Start and End are the readable offsets [Start, End).
	Start, End ident.Offset
	Records    uint64
	Bytes      uint64
	Segments   []SegmentDescription
	// Parents are the ranges that this one continues, Children those that
	// continue it: a range that has any takes no more appends.
	Parents, Children []ident.RangeID
	// ByLoad: a broker has split the topic where the range begins, since much was written there.
	ByLoad bool
	Load
}

// SegmentDescription is a segment as an operator sees it.
type SegmentDescription struct {
	ID         ident.SegmentID
	Epoch      ident.Epoch
	Start, End ident.Offset
	Sealed     bool
	Bytes      uint64
	// Nodes have all of it, as far as somebody has looked; of an open one those that are to have it and are alive.
	Nodes []string
}
