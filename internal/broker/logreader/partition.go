package logreader

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/format/kafkabatch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Partition reads the chain of ranges of one partition by Kafka offset. A record's Kafka offset is the number of user records
// before it in that chain. Unlike an ident.Offset, which also counts internal records, it is dense. It has the type int64.
type Partition struct {
	l     *Log
	index int32
}

// Partition returns a partition of the topic. The errors are wrong_topic_type and topic_not_found.
func (l *Log) Partition(i int32) (Partition, error) {
	info := l.info()
	if err := CheckPartitioned(info); err != nil {
		return Partition{}, err
	}
	if i < 0 || uint32(i) >= info.Settings.Partitions {
		return Partition{}, status.New(status.TopicNotFound, "topic %q has no partition %d: it has partitions=%d", l.name.Short(), i, info.Settings.Partitions)
	}
	return Partition{l, i}, nil
}

// CheckPartitioned returns wrong_topic_type, with the remedy, unless Kafka clients can use the topic.
func CheckPartitioned(t *catalog.Topic) error {
	if t.Partitioned() {
		return nil
	}
	remedy := "create a log with the setting partitions"
	if n := t.ActiveRanges(); t.Type == catalog.Log && !t.Settings.KeyIndex && t.CheckPartitionChange(uint32(n)) == nil {
		remedy = fmt.Sprintf("run `quire topic set %s partitions=%d`, which is permanent", t.Name.Short(), n)
	}
	return status.New(status.WrongTopicType, "Kafka clients cannot use topic %q, which has no partitions: %s", t.Name.Short(), remedy)
}

// Number returns the number by which Kafka clients address the partition.
func (p Partition) Number() int32 { return p.index }

// Range returns the partition's active range in the current catalog snapshot.
func (p Partition) Range() *catalog.Range { return p.chain().active }

// partitionChain is a partition in one catalog snapshot.
type partitionChain struct {
	info   *catalog.Topic
	active *catalog.Range
}

func (p Partition) chain() partitionChain {
	state := p.l.topic.State()
	return partitionChain{state.Info, state.Partitions[p.index]}
}

func (c partitionChain) start() int64 { return int64(c.info.FirstOffset(c.active)) }

// rangeAt returns the range that has an offset, which must not be negative. That is the active one for any offset from the end on.
func (c partitionChain) rangeAt(offset int64) *catalog.Range {
	cr := c.active
	for uint64(offset) < cr.KafkaOffset(0) {
		cr = c.info.Predecessor(cr)
	}
	return cr
}

// maxStaleAttempts limits how often a read of a partition is repeated because the catalog has changed.
const maxStaleAttempts = 10

// isOutdated reports whether the local catalog is newer than c. A segment may then have been rolled, trimmed, replaced or moved.
func (p Partition) isOutdated(c partitionChain) bool {
	return p.l.topic.Refresh() || p.l.info() != c.info
}

// Start returns the offset of the first readable record, as far as this broker knows it.
func (p Partition) Start() int64 { return p.chain().start() }

// Bounds returns Start and the high watermark, as far as this broker knows it.
func (p Partition) Bounds() (start, end int64) {
	for {
		// The high watermark of a range is dropped when it is split.
		c := p.chain()
		if start, end = p.bounds(c); p.Range().ID == c.active.ID {
			return start, end
		}
	}
}

func (p Partition) bounds(c partitionChain) (start, end int64) {
	return c.start(), int64(c.active.KafkaOffset(p.l.segments.Committed(c.active).Users()))
}

// Bytes returns the size of the partition's segments, up to the known high watermark.
func (p Partition) Bytes() int64 {
	c := p.chain()
	var n uint64
	if open := p.l.topic.HighWatermark(c.active); open.Open == c.active.Open.ID {
		n = open.Bytes
	}
	for _, cr := range c.info.Chain(c.active) {
		for i := range cr.Segments {
			n += cr.Segments[i].Bytes
		}
	}
	return int64(n)
}

// Sync blocks until Bounds includes every append that was acknowledged before the call.
func (p Partition) Sync(ctx context.Context) error {
	return p.l.topic.SyncWatermarksIn(ctx, []keyspace.KeyRange{p.Range().KeyRange})
}

// Sync is like Partition.Sync for all partitions.
func (l *Log) Sync(ctx context.Context) error { return l.topic.SyncWatermarks(ctx) }

// Place returns the location before the record at an offset, which is clamped to the bounds.
func (p Partition) Place(offset int64) (cursors.Place, error) {
	for stale := 0; ; stale++ {
		c := p.chain()
		offset = max(offset, c.start())
		at, err := p.l.segments.placeOfKafkaOffset(c.rangeAt(offset), offset)
		if err == nil && p.stillOpen(c.active) || stale == maxStaleAttempts || !p.isOutdated(c) {
			return at, err
		}
	}
}

// placeOfKafkaOffset is Partition.Place for an offset in cr. It finds the segment in the catalog.
// The record is at most as many positions after its dense position as the segment
// has internal records, so a bisection needs few steps.
func (s *Segments) placeOfKafkaOffset(cr *catalog.Range, offset int64) (cursors.Place, error) {
	first, end := firstPlace(cr), s.Committed(cr)
	users := uint64(offset) - cr.KafkaOffset(0)
	switch {
	case users >= end.Users():
		return end, nil
	case users <= first.Users():
		return first, nil
	}
	open, hidden := cr.Open, end.Hidden
	if i := sort.Search(len(cr.Segments), func(i int) bool { return users < cr.Segments[i].UserBefore+cr.Segments[i].Users }); i < len(cr.Segments) {
		g := &cr.Segments[i]
		open, hidden = &g.OpenSegment, uint64(g.End)-g.UserBefore-g.Users
	}
	seg := s.Segment(cr, open)
	low, high := open.Base+ident.Offset(users-open.UserBefore), ident.Offset(users+hidden)
	for low < high {
		mid := low + (high-low)/2
		before, err := seg.UserBefore(mid)
		switch {
		case err != nil && (seg.LostAt(mid, err) || s.lostAt(cr, mid) != nil):
			high = mid // the read reports the loss if it gets that far
		case err != nil:
			return cursors.Place{}, err
		case before < users:
			low = mid + 1
		default:
			high = mid
		}
	}
	return cursors.Place{Range: cr.ID, Epoch: open.Epoch, Offset: low, Hidden: uint64(low) - users}, nil
}

// CursorAt returns the cursor that is before the given offset in each partition, clamped to its bounds. The keys of the other
// partitions are unassigned. Each entry has the keys of its partition's active range, even if it points into an earlier, wider one.
func (l *Log) CursorAt(offsets map[int32]int64) (cursors.Cursor, error) {
	state := l.topic.State()
	if err := CheckPartitioned(state.Info); err != nil {
		return cursors.Cursor{}, err
	}
	c := cursors.Cursor{Topic: l.id}
	for i, cr := range state.ActiveRanges {
		e := cursors.Entry{KeyRange: cr.KeyRange}
		if cr.Link != nil {
			i = int(cr.Link.Partition)
		}
		if offset, ok := offsets[int32(i)]; ok {
			var err error
			if e.Place, err = (Partition{l, int32(i)}).Place(offset); err != nil {
				return cursors.Cursor{}, err
			}
		}
		if n := len(c.Entries); n > 0 && e.Unassigned() && c.Entries[n-1].Unassigned() {
			c.Entries[n-1].KeyRange.Last = e.KeyRange.Last
			continue
		}
		c.Entries = append(c.Entries, e)
	}
	return c, nil
}

// kafkaPosition returns where Kafka clients find the record that has the given number of user records before it in a range, or nil.
func (s *State) kafkaPosition(in ident.RangeID, userBefore uint64) *KafkaPosition {
	switch cr, ok := s.Info.Range(in); {
	case !ok || !s.Info.Partitioned() || cr.Link == nil && cr.Sealed():
		return nil
	case cr.Link == nil:
		return &KafkaPosition{int32(slices.Index(s.Partitions, cr)), int64(userBefore)}
	default:
		return &KafkaPosition{int32(cr.Link.Partition), int64(cr.KafkaOffset(userBefore))}
	}
}

// Bookmark remembers where a read of a partition has ended, so that the next read need not search. The zero value remembers
// nothing.
type Bookmark struct {
	// next is the Kafka offset at which the reader will continue, and at is a location in the range "in" that no later
	// record precedes.
	next int64
	at   ident.Offset
	in   ident.RangeID
	// stored and sent are the sizes of the last batch, from which the size of the next read is estimated.
	stored, sent int
	// refused is set if that batch is still to be delivered, because it did not fit.
	refused bool
}

// PartitionSlice is the part of a stored data batch that a reader wants.
type PartitionSlice = kafkabatch.Slice

// PartitionRead accumulates the records that one fetch reads from a partition.
type PartitionRead struct {
	Slices []PartitionSlice
	// Next is the offset to read from. Read advances it.
	Next int64
	// NoZstd is set by the caller if the consumer is too old for that codec.
	NoZstd bool
	// Uncommitted is set by the caller if the consumer also wants the aborted and undecided records of transactions.
	Uncommitted bool
	// Bytes is the size of the slices as they are sent, and Held is the size of the buffers that they point into.
	Bytes, Held int
	// Full is set if a read has stopped because the next batch does not fit, or probably would not.
	Full bool

	memory []storage.Batches
	// records counts the records of the slices, for the metrics.
	records int
	// aborted is the stored size of the aborted batches that were passed.
	aborted int
}

// Release frees the memory of the slices.
func (r *PartitionRead) Release() {
	for i := range r.memory {
		r.memory[i].Release()
	}
}

// Read adds whole batches to r, up to the known high watermark or stable offset, and to about maxBytes more of r.Bytes. If first is set, the
// fetch has no records yet. Read then adds a batch of any size, and waits for the bucket if necessary. Records that are
// permanently lost are skipped. The error is cursor_invalid if r.Next has been trimmed.
func (p Partition) Read(r *PartitionRead, mark *Bookmark, maxBytes int, first bool) error {
	records, held := r.records, r.Held
	err := p.read(r, mark, maxBytes, first)
	p.count(r.records-records, r.Held-held)
	return err
}

func (p Partition) read(r *PartitionRead, mark *Bookmark, maxBytes int, first bool) error {
	limit := r.Bytes + maxBytes
	for stale := 0; r.Bytes < limit || first && len(r.Slices) == 0; {
		c := p.chain()
		switch start, end := p.bounds(c); {
		case r.Next < start:
			return p.outOfRange(r.Next)
		case r.Next >= end, !r.Uncommitted && r.Next >= p.l.stableOffset(c.active, end):
			return nil
		}
		more, err := p.readOnce(c.rangeAt(r.Next), r, mark, limit, first && len(r.Slices) == 0)
		switch {
		case err == nil && !more, isHeld(err):
			return nil
		case err == nil:
		case stale < maxStaleAttempts && p.isOutdated(c):
			stale++
		case errors.Is(err, storage.ErrOutOfRange):
			return cmp.Or(p.l.topic.Err(), error(status.New(status.Unavailable, "offset %d is not readable yet", r.Next)))
		default:
			return cmp.Or(p.l.topic.Err(), err)
		}
	}
	return nil
}

// readOnce makes one read of a segment, and reports whether another may add more.
func (p Partition) readOnce(cr *catalog.Range, r *PartitionRead, mark *Bookmark, limit int, first bool) (more bool, err error) {
	s := &p.l.segments
	if mark.in != cr.ID || mark.next != r.Next || mark.at < cr.First().Offset {
		at, err := s.placeOfKafkaOffset(cr, r.Next)
		if err != nil {
			return false, err
		}
		mark.next, mark.at, mark.in, mark.refused = r.Next, at.Offset, cr.ID, false
	}
	if lost := s.lostAt(cr, mark.at); lost != nil {
		r.Next = max(r.Next, int64(cr.KafkaOffset(uint64(lost.offset)-lost.hidden)))
		mark.next, mark.at = r.Next, lost.offset
		p.l.metrics.Gaps.WithLabelValues(lost.Reason.String()).Add(float64(lost.Records))
		return true, nil
	}
	// Do not read a batch only to drop it.
	if r.Full = !first && (mark.refused || len(r.Slices) > 0) && r.Bytes+mark.sent > limit; r.Full {
		return false, nil
	}
	if !first && s.wouldWait(cr, mark.at) {
		return false, nil
	}
	size := max(limit-r.Bytes, 1)
	if mark.stored < mark.sent {
		size = max(int(int64(size)*int64(mark.stored)/int64(mark.sent)), 1)
	}
	batches, err := s.readRange(cr, mark.at, storage.Limit{Bytes: size, Records: math.MaxInt32}, isolation(r.Uncommitted))
	if errors.Is(err, errLost) && s.markLost(cr, mark.at) && s.lostAt(cr, mark.at) != nil {
		return true, nil
	}
	if err != nil || len(batches.List) == 0 {
		return false, err
	}
	had := len(r.Slices)
	more, err = r.add(batches.List, cr, mark, limit, first)
	if r.aborted += batches.aborted; r.aborted >= MaxFetchBytes {
		r.Full, more = true, false
	}
	if len(r.Slices) == had {
		batches.Release()
		return more, err
	}
	kept := totalSize(batches.List)
	r.memory, r.Held = append(r.memory, batches.Batches), r.Held+kept+min(kept, batches.aborted)
	return more, err
}

// add appends the data batches of cr that fit within limit, and reports whether all did.
func (r *PartitionRead) add(batches [][]byte, cr *catalog.Range, mark *Bookmark, limit int, first bool) (all bool, err error) {
	start := int64(cr.KafkaOffset(cr.First().UserBefore))
	for _, b := range batches {
		h, err := batch.ParseHeader(b)
		if err != nil {
			return false, err
		}
		if base, end := int64(cr.KafkaOffset(h.UserBefore)), int64(cr.KafkaOffset(h.UserBefore+h.UserRecords())); end > max(base, r.Next) {
			from := max(base, r.Next)
			slice := PartitionSlice{Batch: b, Skip: int(from - base), Offset: from, Trimmed: base < start, NoZstd: r.NoZstd}
			mark.stored, mark.sent = len(b), slice.Size(&h)
			slice.Epoch = catalog.KafkaEpoch(cr.EpochAt(h.Base))
			if mark.refused = !first && r.Bytes+mark.sent > limit; mark.refused {
				r.Full = true
				return false, nil
			}
			records := int(end - from)
			if h.Thinned {
				records = min(records, int(h.Kept))
			}
			r.Slices, r.records = append(r.Slices, slice), r.records+records
			r.Next, r.Bytes, first = end, r.Bytes+mark.sent, false
		}
		mark.next, mark.at = r.Next, h.End()
	}
	return true, nil
}

func (p Partition) count(records, bytes int) {
	if bytes == 0 {
		return
	}
	m := p.l.metrics
	m.Records.Add(float64(records))
	m.Bytes.Add(float64(bytes))
	if m.Delivered != nil {
		m.Delivered(p.l.id, p.l.name, records, bytes)
	}
}

// CheckOffset returns cursor_invalid if an offset is outside the known bounds. Call Sync first.
func (p Partition) CheckOffset(offset int64) error {
	if start, end := p.Bounds(); offset < start || offset > end {
		return p.outOfRange(offset)
	}
	return nil
}

func (p Partition) outOfRange(offset int64) error {
	start, end := p.Bounds()
	return status.New(status.CursorInvalid, "offset %d is out of range: partition %d of topic %q has the offsets %d to %d",
		offset, p.index, p.l.name.Short(), start, end)
}
