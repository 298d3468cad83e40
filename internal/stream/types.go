package stream

import (
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/internal/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// Start says where a reading begins. The zero value is the start of the topic.
type Start struct {
	Kind StartKind
	// Time is for StartTime: the first record appended at or after it.
	Time ident.Timestamp
	// Cursor is for StartCursor.
	Cursor string
	// Position and Version are for StartVersion; see StartAtVersion.
	Position ident.Position
	Version  keytable.Version
}

// StartOf is a start as a client says it.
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

// StartKind is one of the ways to begin.
type StartKind uint8

// The ways to begin.
const (
	StartBeginning StartKind = iota
	StartEnd
	StartTime
	StartCursor
	StartVersion
)

// Filter picks records by key. The zero value picks all.
type Filter struct {
	// Key, if not nil, picks the records that have exactly this key.
	Key []byte
	// Prefix, if not nil, picks the records whose key begins with it. At most
	// one of Key and Prefix is set.
	Prefix []byte
}

// FetchRequest reads a stretch of a topic.
type FetchRequest struct {
	Topic  string
	Start  Start
	Filter Filter
	// MaxRecords and MaxBytes bound the answer; 0 is the default (10,000 and
	// 8 MiB), which is also the most. The first record is delivered whatever
	// its size.
	MaxRecords int
	MaxBytes   int
	// Wait is how long to wait for a first record when there is none; at most
	// MaxWait.
	Wait time.Duration
}

// MaxWait bounds a long poll.
const MaxWait = 5 * time.Minute

// Delivery is a stretch of records on their way to a reader.
type Delivery struct {
	// Slices are the batches, in reading order. Their bytes are shared and
	// must not be changed.
	Slices []Slice
	// Start is the cursor before the first record and after Gap; Cursor is
	// the one after the last. Start is set when there are slices or a gap.
	Start  string
	Cursor string
	// Gap, if not nil, lies before the first record.
	Gap *Gap
	// AtEnd reports that Cursor is past every record that was acknowledged before
	// the fetch or the subscription began, at any broker.
	AtEnd bool

	memory []segment.Batches
}

// Release gives back the memory of the slices, which must not be touched any
// more. It may be called more than once, also of copies, and need not be
// called at all.
func (d *Delivery) Release() {
	for i := range d.memory {
		d.memory[i].Release()
	}
}

// Each calls f for each record, which r reads, with the entry of the start cursor that it moves.
func (d *Delivery) Each(r *batch.Reader, f func(v *batch.View, entry int) error) error {
	damaged := func(err error) error { return status.New(status.DataCorrupt, "a batch is damaged: %w", err) }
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
	// Entry is the entry of the Start cursor that these records advance.
	Entry int
}

// GapReason says why records are missing from a reading.
type GapReason uint8

// The reasons for a gap.
const (
	// GapRetention: retention removed the records.
	GapRetention GapReason = iota + 1
	// GapOverflow: the subscriber was too slow and its policy dropped them.
	GapOverflow
	// GapLost: a weak topic lost its unsynced tail in a crash.
	GapLost
	// GapCompaction: newer values of the same keys have taken their place. Copies of those
	// that are still the newest follow.
	GapCompaction
)

// Gap is a stretch of records that a reader does not get.
type Gap struct {
	Reason GapReason
	// Records is how many, or if that is not Known the most that it can be, and 0
	// without even that.
	Records uint64
	Known   bool
}

// Overflow says what becomes of a subscriber whose window stays shut while
// more records than its queue holds are waiting.
type Overflow uint8

// The overflow policies.
const (
	// OverflowBlock leaves the records where they are: the reader falls behind.
	OverflowBlock Overflow = iota
	// OverflowDropOldest skips to the newest records that the queue holds.
	OverflowDropOldest
	// OverflowDropNewest keeps the queue and skips what came while it was full.
	OverflowDropNewest
	// OverflowDisconnect ends the subscription with slow_consumer.
	OverflowDisconnect
)

// SubscribeRequest pushes a topic to a reader.
type SubscribeRequest struct {
	Topic    string
	Start    Start
	Filter   Filter
	Overflow Overflow
	// QueueRecords bounds how many records may wait before Overflow acts;
	// 0 is 10,000, which is also the most.
	QueueRecords int
}
