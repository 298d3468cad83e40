package logreader

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Start specifies where a read begins. The zero value is the beginning of the topic.
type Start struct {
	Kind StartKind
	// Time is used with StartTime. The read begins at the first record appended at or after it.
	Time ident.Timestamp
	// Cursor is the token used with StartCursor.
	Cursor string
	// Position and Version are used with StartVersion. They give a key's position in the keyspace and the
	// version at which reading begins; see StartAtVersion.
	Position ident.Position
	Version  keyindex.Version
}

// StartOf converts a start position from its protocol message.
func StartOf(m *quirev1.Start) Start {
	switch at := m.GetAt().(type) {
	case *quirev1.Start_End:
		return Start{Kind: StartEnd}
	case *quirev1.Start_TimeUs:
		return Start{Kind: StartTime, Time: ident.Timestamp(at.TimeUs)}
	case *quirev1.Start_Cursor:
		return Start{Kind: StartCursor, Cursor: at.Cursor}
	}
	return Start{}
}

// StartKind selects how a Start is interpreted.
type StartKind uint8

// The kinds of start position.
const (
	StartBeginning StartKind = iota
	StartEnd
	StartTime
	StartCursor
	StartVersion
	// StartHighWatermark is like StartEnd, but does not stop at open Kafka transactions. It is not for readers.
	StartHighWatermark
)

// FetchRequest holds the parameters of Fetch.
type FetchRequest struct {
	Topic  string
	Start  Start
	Filter Filter
	// End, if not nil, is the position at which the read stops. Delivery.AtEnd then refers to it, and Wait is ignored.
	End *Start
	// MaxRecords and MaxBytes limit the response. 0 selects the defaults, 10,000 and 8 MiB, which are also the
	// maximums. The first record is delivered regardless of its size.
	MaxRecords int
	MaxBytes   int
	// Wait is how long to wait for a first record when there is none; at most
	// MaxWait.
	Wait time.Duration
	// Skipped is set if the start cursor has moved past records of other group members since the client last
	// received a cursor. The long poll then ends early, so that the client can commit that progress.
	Skipped bool
	// Unmetered keeps the fetch out of the metrics, because it only measures the topic.
	Unmetered bool
	// Compression is applied to the batches that must be converted from the Kafka form.
	Compression batch.Compression
}

// MaxWait is the maximum duration of a long poll.
const MaxWait = 5 * time.Minute

// Delivery is the result of one fetch, or one push of a subscription.
type Delivery struct {
	// Slices are the batches, in reading order. Their bytes are shared and
	// must not be changed. None is thinned or in the Kafka form.
	Slices []Slice
	// Start is the cursor before the first record and after Gap; Cursor is
	// the one after the last. Start is set when there are slices or a gap.
	Start  string
	Cursor string
	// Gap, if not nil, describes records that are missing before the first record.
	Gap *Gap
	// AtEnd reports that Cursor is past every record that was acknowledged before
	// the fetch or the subscription began, at any broker, except those that wait for an open Kafka transaction.
	AtEnd bool
	// Reserved is the number of bytes that a subscription reserved for this delivery from the budget in
	// SubscribeRequest.Memory. The caller must return them to that budget; Delivery.Release does not.
	Reserved int
	// Scanned is the uncompressed size of the batches that were examined.
	Scanned int

	memory []storage.Batches
}

// Release frees the memory of the slices, which must not be used afterwards. Calling it is optional, and it is
// safe to call more than once, even on copies of the Delivery.
func (d *Delivery) Release() {
	for i := range d.memory {
		d.memory[i].Release()
	}
}

// Each decodes the delivery with r and calls f for each record. It also passes the index of the entry in the
// Start cursor that the record advances.
func (d *Delivery) Each(r *batch.Reader, f func(v *batch.View, entry int) error) error {
	damaged := func(err error) error { return status.New(status.DataCorrupt, "corrupt batch: %w", err) }
	for i := range d.Slices {
		s := &d.Slices[i]
		if err := r.Reset(s.Batch); err != nil {
			return damaged(err)
		}
		r.Skip(s.Skip)
		for range s.Take {
			if !r.Next() {
				return damaged(r.Err())
			}
			if err := f(r.Record(), s.Entry); err != nil {
				return err
			}
		}
	}
	return nil
}

// Records counts the records of the delivery.
func (d *Delivery) Records() int {
	n := 0
	for _, s := range d.Slices {
		n += s.Take
	}
	return n
}

// Slice is a batch of which a reader gets the records [Skip, Skip+Take).
type Slice struct {
	Batch []byte
	Skip  int
	Take  int
	// Entry is the index, in the delivery's start cursor, of the key range that these records belong to.
	Entry int
}

// GapReason is the reason why a reader missed records.
type GapReason uint8

// The reasons for a gap.
const (
	// GapRetention: retention removed the records.
	GapRetention GapReason = iota + 1
	// GapOverflow: the subscriber was too slow and its policy dropped them.
	GapOverflow
	// GapLost: the records were permanently lost, for example with an unsynced tail in a crash.
	GapLost
	// GapCompaction: compaction removed the records. Copies of those that are still live follow later in the
	// log.
	GapCompaction
	// GapTrim: an operator removed the records.
	GapTrim
)

// Gap describes a run of records that a reader missed.
type Gap struct {
	Reason GapReason
	// Records is the exact number of missed records if Known is set. Otherwise it is an upper bound, or 0 if
	// there is none.
	Records uint64
	Known   bool
}

// Overflow is the policy for a subscriber whose backlog exceeds QueueRecords while it has no credit.
type Overflow uint8

// The overflow policies.
const (
	// OverflowBlock drops nothing, and lets the reader fall behind.
	OverflowBlock Overflow = iota
	// OverflowDropOldest skips ahead to the newest QueueRecords records.
	OverflowDropOldest
	// OverflowDropNewest delivers the oldest QueueRecords records and skips the rest of the backlog.
	OverflowDropNewest
	// OverflowDisconnect ends the subscription with slow_consumer.
	OverflowDisconnect
)

// SubscribeRequest holds the parameters of Subscribe.
type SubscribeRequest struct {
	Topic    string
	Start    Start
	Filter   Filter
	Overflow Overflow
	// QueueRecords is the backlog above which Overflow applies. 0 selects the default of 10,000, which is also
	// the maximum.
	QueueRecords int
	// Memory, if not nil, is charged for large deliveries; see Delivery.Reserved.
	Memory Reserver
	// Compression is as in FetchRequest.
	Compression batch.Compression
	Mirror      Mirror
}

// Reserver is a memory budget.
type Reserver interface {
	// TryReserve reserves memory for a delivery of n bytes if it is available now.
	TryReserve(n int) bool
	// Reserve waits until it has reserved memory for a delivery of n bytes.
	Reserve(ctx context.Context, n int) error
	// Release returns the memory for a delivery of n bytes.
	Release(n int)
}

// HighWatermark is the committed end of a range's open segment. Readers do not see records at or after End.
type HighWatermark struct {
	Open ident.SegmentID
	End  ident.Offset
	// Users is the number of user records in the range before End. Bytes is the size of the segment's batches.
	Users, Bytes uint64
}
