package controlplane

import (
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/storage"
)

// logBit is set in the IDs of segments that hold a Raft log. The catalog never allocates such IDs.
const logBit ident.SegmentID = 1 << 63

// logSegments lists the segments of the store that hold a Raft log, oldest first.
func logSegments(store *storage.Store) []storage.Info {
	return store.SegmentsFrom(logBit)
}

// segmentLog appends Raft log records to one segment. It tracks the next offset itself, because the segment's
// own end offset moves back when a full disk rejects a record. Records submitted after a rejected one must then
// fail rather than take its offset.
type segmentLog struct {
	seg     *storage.Segment
	tail    storage.Tail
	clock   func() time.Time
	builder *batch.Builder
	bytes   int64 // bytes appended to this log
}

func newLog(seg *storage.Segment, clock func() time.Time) *segmentLog {
	return &segmentLog{seg: seg, tail: seg.Tail(), clock: clock, builder: batch.NewBuilder(batch.Options{Kind: batch.Control})}
}

// createLog creates the segment for the store's next log.
func createLog(store *storage.Store, clock func() time.Time) (*segmentLog, error) {
	n := uint64(1)
	if old := logSegments(store); len(old) > 0 {
		n = uint64(old[len(old)-1].ID&^logBit) + 1
	}
	seg, err := store.Create(storage.Meta{ID: logBit | ident.SegmentID(n), Epoch: ident.Epoch(n), Critical: true})
	if err != nil {
		return nil, err
	}
	return newLog(seg, clock), nil
}

// append submits one record as its own batch. The store's writer calls done in submission order. If append
// returns an error, done is not called.
func (l *segmentLog) append(value []byte, done func(error)) error {
	at := ident.TimestampOf(l.clock())
	if err := l.builder.Add(&batch.Record{Value: value, Time: at}); err != nil {
		return fmt.Errorf("encode a record of the raft log: %w", err)
	}
	b := l.builder.Finish()
	stamp := batch.Stamp{
		Epoch: l.seg.Epoch(), Base: l.tail.Base, UserBefore: l.tail.UserBefore, Chain: l.tail.Chain,
		AppendTime: max(at, l.tail.LastTime),
	}
	stamp.Apply(b)
	if err := l.seg.Append(b, done); err != nil {
		return err
	}
	l.tail.Base++
	l.tail.Chain, l.tail.LastTime = batch.NextChain(b), stamp.AppendTime
	l.bytes += int64(len(b))
	return nil
}
