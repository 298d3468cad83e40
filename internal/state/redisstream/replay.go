package redisstream

import (
	"bytes"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

// The names of the events that were added at feature level 5. The comment on each lists its
// arguments. Only Replay applies them.
const (
	snapshot     = "snapshot"  // the arguments of a "set" event, then the number of records that follow
	beginRewrite = "rewrite"   // a token that identifies the rewrite
	clearRange   = "clear"     // first ID, last ID
	copyEntry    = "copy"      // stored like an entry, with the ID in copyHeader
	endRewrite   = "rewritten" // the token of the rewrite that has ended
	turn         = "turn"      // no arguments
)

// copyHeader is the record header that holds the ID of an entry that was written to the log again to shorten
// the stream's history. The ID has the same format as in the original record.
const copyHeader = "redis-stream-id"

// BaseHeader is the record header that holds the version of an earlier record of the stream, from which a
// replay can rebuild the stream's state. It is only a hint: versions change when a backup is restored into a
// running cluster.
const BaseHeader = "redis-stream-base"

// Turn returns an event by which a writer whose conditional appends keep failing asks the other writers to let
// it append next.
func Turn() Event { return Event{Name: turn} }

// recordOverhead estimates the bytes that a record takes in the log besides its key and value.
const recordOverhead = 48

// Size estimates the bytes that the event takes in the log, without its key.
func (e *Event) Size() int {
	const argumentOverhead = 6
	size := recordOverhead + len(e.Fields)
	for _, arg := range e.Args {
		size += argumentOverhead + len(arg)
	}
	return size
}

// copyRecord encodes the copy of an entry.
func (e *Event) copyRecord(key []byte, now time.Time) record.Record {
	original := Add(e.ID, e.Fields)
	r := original.Record(key, now)
	r.Headers = []record.Header{{Key: Header, Value: text(copyEntry)}, {Key: copyHeader, Value: r.Headers[0].Value}}
	return r
}

// HeaderOf returns the last value of a record's header, and reports whether the record has that header.
func HeaderOf(r *record.Record, name string) (value []byte, ok bool) {
	for _, h := range r.Headers {
		if h.Key == name {
			value, ok = h.Value, true
		}
	}
	return value, ok
}

// Decode returns the event of a record. The fields of an entry are a copy, but arguments point into the record.
// An entry that was written through another protocol gets a provisional ID from its append time; Replay raises
// that ID if it is not above the stream's last ID. ok is false for a malformed event.
func Decode(r *record.Record, appended time.Time) (e Event, ok bool) {
	name, marked := HeaderOf(r, Header)
	switch {
	case !marked && r.Deleted:
		return Drop(), true
	case !marked:
		return decodeForeign(r, appended), true
	case string(name) == copyEntry:
		e.Name = copyEntry
		name, _ = HeaderOf(r, copyHeader)
	}
	whole, encoded := bytes.CutSuffix(name, []byte{'*'})
	if e.ID, ok = ParseID(whole, 0); ok {
		if encoded {
			e.Fields = append([]byte{}, r.Value...)
		} else {
			e.Fields = AppendStrings(nil, text(valueField), r.Value)
		}
		return e, true
	}
	args, ok := ParseStrings(r.Value)
	return Event{Name: string(name), Args: args}, (ok || r.Deleted) && e.Name == "" && len(name) > 0
}

// decodeForeign converts a record written through another protocol to an entry. Its value and headers become the
// fields, and its append time determines the ID.
func decodeForeign(r *record.Record, appended time.Time) Event {
	id := ID{Ms: uint64(max(appended.UnixMilli(), 0))}
	fields := [][]byte{text(valueField), r.Value}
	for _, h := range r.Headers {
		if h.Key == TimeHeader {
			if ms, err := strconv.ParseUint(string(h.Value), 10, 64); err == nil {
				id.Ms = min(id.Ms, ms)
				continue
			}
		}
		fields = append(fields, []byte(h.Key), h.Value)
	}
	return Event{ID: id, Fields: AppendStrings(nil, fields...), foreign: true}
}

// ConcernsGroup reports whether a consumer group depends on the event with the given name, which is the value
// of a record's "redis-stream" header.
func ConcernsGroup(name []byte) bool {
	switch string(name) {
	case setGroup, addConsumer, deliver, deliverNoAck, assign:
		return true
	}
	return false
}

// Replay applies and commits one record of the stream's key, given its version and append time. It returns the
// record's event, which is empty if the record is malformed.
func (s *Stream) Replay(r *record.Record, at keyindex.Version, appended time.Time) Event {
	e, ok := Decode(r, appended)
	if !ok {
		return Event{}
	}
	a := arguments{list: e.Args, ok: true}
	switch e.Name {
	case snapshot:
		*s = Stream{Exists: true, Last: a.id(), Deleted: a.id(), Added: uint64(a.int())}
	case beginRewrite:
		// Remove entries with IDs above the stream's last ID. A replay that started in the middle of the log
		// may have assigned too high an ID to an entry written through another protocol.
		if from, ok := s.Last.Next(); ok {
			s.clear(from, MaxID)
		}
	case clearRange:
		if from, to := a.id(), a.id(); a.ok {
			s.clear(from, to)
		}
	case copyEntry:
		s.clear(e.ID, e.ID)
		s.entries.put(e.ID, Entry{At: at, Fields: e.Fields})
		if s.bytes += len(e.Fields); e.ID.Compare(s.evictedTo) < 0 {
			s.evictedTo = e.ID
		}
	case endRewrite, turn:
	default:
		if e.foreign && e.ID.Compare(s.Last) <= 0 {
			e.ID, _ = s.Last.Next()
		}
		s.Apply(&e, at)
	}
	s.Commit()
	return e
}

// clear removes the entries with IDs in [from, to]. It cannot be rolled back.
func (s *Stream) clear(from, to ID) {
	for found := true; found; {
		found = false
		s.Each(from, to, func(id ID, _ *Entry) bool {
			from, found = id, true
			return false
		})
		if found {
			e, _ := s.entries.remove(from)
			s.bytes -= len(e.Fields)
		}
	}
}

// Appended records the version that a committed event has in the log.
func (s *Stream) Appended(e *Event, at keyindex.Version) {
	if e.Name == "" || e.Name == copyEntry {
		if entry := s.Entry(e.ID); entry != nil {
			entry.At = at
		}
	}
}
