package keyindex

import (
	"encoding/binary"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
)

// Oldest returns the segment to compact next, which is the first one with live keys. It returns false if there
// is none, if that segment is still being written, or if Sweep has yet to remove stale keys from the index.
func (x *Index) Oldest() (Extent, bool) {
	if x.unswept {
		return Extent{}, false
	}
	left := x.Extents()
	for i := range left {
		if left[i].Keys > 0 {
			return left[i], i < len(left)-1
		}
	}
	return Extent{}, false
}

// Usage returns the size of the log and the approximate size of its live records, in bytes.
func (x *Index) Usage() (all, live uint64) {
	for _, e := range x.Extents() {
		all += e.Bytes
		live += e.Live
	}
	return all, live
}

// maxRecordsPerCopy limits the number of records that one call of CopyLive examines.
const maxRecordsPerCopy = 1000

// Source iterates over one committed batch of a segment that is being compacted.
type Source struct {
	id     ident.RangeID
	reader batch.Reader
	held   bool // the reader's current record has not been processed yet
}

// Reset starts reading a stored batch of the range with the given ID. It verifies the checksums and
// decompresses the batch, which is expensive but needs no lock.
func (s *Source) Reset(id ident.RangeID, stored []byte) error {
	s.id, s.held = id, false
	return s.reader.Reset(stored)
}

// Compression returns the batch's compression.
func (s *Source) Compression() batch.Compression { return s.reader.Header().Compression }

// End returns the offset after the batch's last record.
func (s *Source) End() ident.Offset { return s.reader.Header().End() }

// CopyLive copies the live records of a batch that is being compacted. A record is live if the index still
// points to it. CopyLive passes each one to the add callback, which must write a copy to the output batch b. To
// keep the time under the range lock short, it stops when b reaches the byte budget or after maxRecordsPerCopy
// records. It reports whether the source has more records.
//
// The caller must append b to the log before any other batch. If a put were appended first, the copy of the
// key's old value would follow the new value in the log (K2).
func (x *Index) CopyLive(s *Source, b *batch.Builder, budget int, add func(*Entry, *batch.View) error) (more bool, err error) {
	replaced, base := x.replacedAt(Place{s.id, s.reader.Header().Base})
	for looked := 0; s.held || s.reader.Next(); looked++ {
		if looked == maxRecordsPerCopy {
			s.held = true
			return true, nil
		}
		s.held = false
		v := s.reader.Record()
		if s.reader.Header().Kind == batch.Control || v.Key == nil || replaced.has(v.Offset-base) {
			continue
		}
		e := x.Latest(v.Key)
		if e.Size == 0 || x.PlaceOf(&e) != (Place{s.id, v.Offset}) {
			continue
		}
		if e.Expired(x.clock) {
			x.markExpired(v.Key)
			continue
		}
		s.held = b.Count() > 0 && b.Size() >= budget
		if !s.held {
			err = add(&e, v)
			s.held = errors.Is(err, batch.ErrFull)
		}
		if s.held || err != nil {
			if s.held {
				err = nil
			}
			return s.held, err
		}
	}
	return false, s.reader.Err()
}

// markExpired marks an expired key as deleted, so that it no longer prevents its segment from being trimmed.
func (x *Index) markExpired(key []byte) {
	p := x.table.Set(key, keyspace.PositionOf(key))
	e := *p
	e.Size = 0
	x.put(p, e)
}

// throughKey is the key of the control records that state how far compaction has copied the log; see
// EmptiedRecord.
const throughKey = "restated-through"

// EmptiedRecord returns a control record that marks the progress of compaction: all live records before the
// location in it have been copied, and the copies are committed. It returns false if there is no new progress
// to record. The caller appends the record like any other batch.
//
// A segment may be trimmed only after this record is committed, because a reader that missed the segment uses
// the record to tell when it has seen all copies (K5). Only records in the range's own log count, so each child
// range must record what it has copied from its parents' logs.
func (x *Index) EmptiedRecord() (batch.Record, bool) {
	var end Place
	for left := x.Extents(); len(left) > 1 && left[0].Keys == 0; left = left[1:] {
		if !left[0].Emptied {
			end = Place{left[0].Range, left[0].End}
		}
	}
	value := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(end.Range)), uint64(end.Offset))
	return batch.Record{Key: []byte(throughKey), Value: value}, end != Place{}
}

// parseEmptied decodes a control record that states how far compaction has copied the log (see EmptiedRecord),
// and returns that location. It returns false for any other record.
func parseEmptied(v *batch.View) (Place, bool) {
	if string(v.Key) != throughKey {
		return Place{}, false
	}
	in := varint.Scanner{Rest: v.Value}
	p := Place{ident.RangeID(in.Uvarint()), ident.Offset(in.Uvarint())}
	return p, !in.Bad && len(in.Rest) == 0
}

// noteControlRecord checks whether a control record declares how far compaction has copied the log (see
// EmptiedRecord), and if so stores that location with the uncommitted batch f. Only records in the range's own
// log, not its ancestors', mark segments as fully compacted.
func (x *Index) noteControlRecord(h *batch.Header, v *batch.View, f *pendingBatch) {
	if h.Kind != batch.Control {
		return
	}
	if end, ok := parseEmptied(v); ok {
		f.copiedThrough = end
		if x.extents[len(x.extents)-1].Range == x.id {
			f.through = end
		}
	}
}

// Covers reports whether the index is still complete after the given range has been trimmed up to the given
// offset. It is complete if it has replayed the compacted copies of the trimmed records, and the EmptiedRecord
// that follows them.
func (x *Index) Covers(id ident.RangeID, start ident.Offset) bool {
	return start == 0 || !x.copiedThrough.before(Place{id, start})
}

// markEmptied records that compaction has copied the live records of all segments that end at or before the
// given location.
func (x *Index) markEmptied(end Place) {
	for i := range x.extents {
		if e := &x.extents[i]; !end.before(Place{e.Range, e.End}) {
			e.Emptied = true
		}
	}
}
