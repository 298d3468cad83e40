package redisstream

import (
	"bytes"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/record"
)

// Replay applies and commits one record of the stream's key, given its version and append time.
func (s *Stream) Replay(r *record.Record, at keyindex.Version, appended time.Time) {
	defer s.Commit()
	name, marked := []byte(nil), false
	for _, h := range r.Headers {
		if h.Key == Header {
			name, marked = h.Value, true
		}
	}
	if !marked && r.Deleted {
		name, marked = []byte(drop), true
	}
	if !marked {
		s.addForeign(r, at, appended)
		return
	}
	whole, fields := bytes.CutSuffix(name, []byte{'*'})
	if id, ok := ParseID(whole, 0); ok && len(whole) > 0 {
		e := Add(id, FieldsOf(r.Value, !fields))
		s.Apply(&e, at)
		return
	}
	if args, ok := ParseStrings(r.Value); ok || r.Deleted {
		s.Apply(&Event{Name: string(name), Args: args}, at)
	}
}

// FieldsOf returns the encoded fields of an entry from its record's value. If plain is set, the value becomes
// the only field; otherwise it already is the encoding.
func FieldsOf(value []byte, plain bool) []byte {
	if plain {
		return AppendStrings(nil, []byte(valueField), value)
	}
	return value
}

// addForeign adds a record written through another protocol as an entry. Its value and headers become the
// fields, and its append time determines the ID.
func (s *Stream) addForeign(r *record.Record, at keyindex.Version, appended time.Time) {
	id := ID{Ms: uint64(max(appended.UnixMilli(), 0))}
	fields := [][]byte{[]byte(valueField), r.Value}
	for _, h := range r.Headers {
		if h.Key == TimeHeader {
			if ms, err := strconv.ParseUint(string(h.Value), 10, 64); err == nil {
				id.Ms = min(id.Ms, ms)
				continue
			}
		}
		fields = append(fields, []byte(h.Key), h.Value)
	}
	if id.Compare(s.Last) <= 0 {
		id, _ = s.Last.Next()
	}
	e := Add(id, AppendStrings(nil, fields...))
	e.foreign = true
	s.Apply(&e, at)
}
