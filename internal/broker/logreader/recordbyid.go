package logreader

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// maxRecordCursor is the length of the longest cursor that is attached to a record. A cursor with more than
	// maxRecordCursorEntries entries is always longer, and is not even encoded.
	maxRecordCursor        = 1 << 10
	maxRecordCursorEntries = maxRecordCursor / 4
)

// StoredRecord is a copy of a record, with its identity in the log.
type StoredRecord struct {
	record.Record
	ID, Version string
	// Cursor is the position just before the record. It is empty if it would be longer than 1 KiB.
	Cursor string
	// Counter is set if the value is an encoded change of a counter.
	Counter bool
	// Kafka is set in a partitioned topic, except for the records from before it had partitions.
	Kafka *KafkaPosition
}

// KafkaPosition is where Kafka clients find a record.
type KafkaPosition struct {
	Partition int32
	Offset    int64
}

// Size returns the approximate size of the record in a response.
func (r *StoredRecord) Size() int {
	const times = 48
	n := times + len(r.Key) + len(r.Value) + len(r.ID) + len(r.Version) + len(r.Cursor)
	for _, h := range r.Headers {
		n += len(h.Key) + len(h.Value)
	}
	return n
}

func (b *Browser) storedRecord(in ident.RangeID, h *batch.Header, v *batch.View, before cursors.Cursor) StoredRecord {
	r := StoredRecord{
		Record: v.ToRecord(), ID: queue.RecordID(b.id, keyindex.Place{Range: in, Offset: v.Offset}, v.AppendTime),
		Version: keyindex.VersionOf(h, v).String(), Counter: v.Kind == batch.Delta || v.Kind == batch.Checkpoint,
	}
	r.Kafka = b.topic.State().kafkaPosition(in, h.UserBefore+uint64(v.Offset-h.Base))
	if len(before.Entries) <= maxRecordCursorEntries {
		if token := before.Encode(); len(token) <= maxRecordCursor {
			r.Cursor = token
		}
	}
	return r
}

// Record returns the record with the given ID. The result includes a cursor just before the record, which
// positions the topic's other ranges at the record's append time. The errors are record_not_found,
// invalid_argument, data_corrupt and unavailable.
func (b *Browser) Record(ctx context.Context, id string) (found StoredRecord, err error) {
	err = b.Visit(ctx, id, func(p keyindex.Place, h *batch.Header, v *batch.View) error {
		before, err := b.cursorBefore(ctx, p, h.AppendTime)
		if err == nil {
			found = b.storedRecord(p.Range, h, v, before)
		}
		return err
	})
	return found, err
}

// Visit calls f with the record that has the given ID, which is valid only during the call. It fails like Record.
func (b *Browser) Visit(ctx context.Context, id string, f func(keyindex.Place, *batch.Header, *batch.View) error) error {
	p, err := queue.PlaceOfID(id)
	if err != nil {
		return err
	}
	notFound := status.New(status.RecordNotFound, "topic %q has no record with ID %s", b.name.Short(), id)
	if _, known := b.info().Range(p.Range); !known { // the range may be newer than the local catalog
		if err := b.host.BarrierOf(ctx, b.name); err != nil {
			return err
		}
	}
	list, err := b.segments.CommittedAt(ctx, p)
	if errors.Is(err, ErrCompacted) || errors.Is(err, errUndecided) || err == nil && len(list.List) == 0 {
		return notFound
	}
	if err != nil {
		return err
	}
	defer list.Release()
	var r batch.Reader
	if err := ReadAt(&r, list, p); err != nil {
		return err
	}
	found := r.Next()
	if r.Err() != nil {
		return status.New(status.DataCorrupt, "corrupt batch: %w", r.Err())
	}
	h, v := r.Header(), r.Record()
	if !found || h.Kind == batch.Control || !b.hasID(p, h, v, id) {
		return notFound
	}
	return f(p, h, v)
}

// hasID reports whether id is the ID of the record at p, or of a dead letter of it.
func (b *Browser) hasID(p keyindex.Place, h *batch.Header, v *batch.View, id string) bool {
	if _, appended, ok := queue.ParseLetterID(id); ok {
		// A record that was appended after a restore may have the location of a lost one.
		return appended == v.AppendTime || appended == 0 && h.Epoch < catalog.MinRestoreEpochs
	}
	return queue.RecordID(b.id, p, v.AppendTime) == id
}

// cursorBefore returns a cursor that is just before the given record in that record's range, and at the given
// time in ranges that hold other keys. It stays before the open Kafka transactions.
func (b *Browser) cursorBefore(ctx context.Context, p keyindex.Place, at ident.Timestamp) (cursors.Cursor, error) {
	c, err := b.locator.seekTime(at)
	if err != nil {
		return c, err
	}
	info := b.info()
	offsets := boundaryOf(info, c)
	if cr, ok := info.Range(p.Range); ok {
		// Mark the ancestors as fully read. A seek by time would not, if their last records have the same append
		// time.
		for _, ancestor := range info.Lineage(cr) {
			offsets[ancestor.ID] = ancestor.End()
		}
		offsets[cr.ID] = max(p.Offset, cr.First().Offset)
	}
	if c, err = b.locator.cursorAt(info, offsets); err != nil {
		return c, err
	}
	return b.locator.limitToStable(ctx, c)
}
