package redisstream

import (
	"bytes"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/record"
)

// Header marks the records of streams. Its value is the id of an entry, or the name of another event, whose arguments
// are the value of the record. A record without it is an entry that a client of another protocol has written.
const Header = "redis-stream"

// TimeHeader holds the original append time, in Unix milliseconds, of a record of another protocol that was restored
// from a backup. The ID of such an entry derives from its append time, and must not change: groups refer to it, and
// later entries with lower IDs would be dropped.
const TimeHeader = "redis-stream-time"

// Event is a change of a stream. It is encoded as an array of strings, as the protocol of Redis writes them.
type Event struct {
	// Name is empty for an entry.
	Name string
	// ID is that of an entry, and Fields what it has.
	ID     ID
	Fields []byte
	// foreign: a client of another protocol has written it.
	foreign bool
	Args    [][]byte
}

// The names of events, with their arguments.
const (
	drop        = "drop"          // there is none
	trim        = "trim"          // id: entries before it go
	remove      = "remove"        // ids
	setLast     = "set"           // last id, highest removed id, number of entries
	setGroup    = "group"         // group, last id, entries read
	dropGroup   = "drop-group"    // group
	addConsumer = "consumer"      // group, consumer, time
	dropMember  = "drop-consumer" // group, consumer
	deliver     = "deliver"       // group, consumer, time, ids
	pass        = "pass"          // group, consumer, time, ids: delivered, and not to be acknowledged
	assign      = "assign"        // group, consumer, time, ids with how often each was delivered
	acknowledge = "ack"           // group, ids
)

// Wakes says whether readers that wait have to look at the stream again.
func (e *Event) Wakes() bool {
	return e.Name == "" || e.Name == drop || e.Name == setGroup || e.Name == dropGroup
}

func text(s string) []byte { return []byte(s) }

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func ids(args [][]byte, list []ID) [][]byte {
	for _, id := range list {
		args = append(args, id.Append(nil))
	}
	return args
}

// Add is the event of a new entry.
func Add(id ID, fields []byte) Event { return Event{ID: id, Fields: fields} }

// Drop ends a stream.
func Drop() Event { return Event{Name: drop} }

// Trim removes all entries before an id.
func Trim(id ID) Event { return Event{Name: trim, Args: [][]byte{id.Append(nil)}} }

// Remove removes entries.
func Remove(list []ID) Event { return Event{Name: remove, Args: ids(nil, list)} }

// SetLast says where the ids are.
func SetLast(last, deleted ID, added uint64) Event {
	return Event{Name: setLast, Args: [][]byte{last.Append(nil), deleted.Append(nil), strconv.AppendUint(nil, added, 10)}}
}

// SetGroup makes a group, or sets how far it is.
func SetGroup(group string, last ID, read int64) Event {
	return Event{Name: setGroup, Args: [][]byte{text(group), last.Append(nil), number(read)}}
}

// DropGroup removes a group.
func DropGroup(group string) Event { return Event{Name: dropGroup, Args: [][]byte{text(group)}} }

// AddConsumer makes a consumer.
func AddConsumer(group, consumer string, now int64) Event {
	return Event{Name: addConsumer, Args: [][]byte{text(group), text(consumer), number(now)}}
}

// DropConsumer removes one with all that it has.
func DropConsumer(group, consumer string) Event {
	return Event{Name: dropMember, Args: [][]byte{text(group), text(consumer)}}
}

// Deliver gives a consumer entries for the first time. Those that are not Pending are done with that.
func Deliver(group, consumer string, now int64, list []ID, pending bool) Event {
	name := deliver
	if !pending {
		name = pass
	}
	return Event{Name: name, Args: ids([][]byte{text(group), text(consumer), number(now)}, list)}
}

// Claim is an entry that gets another consumer, and how often it has been delivered then.
type Claim struct {
	ID    ID
	Count int64
}

// Assign gives a consumer entries that others have, or had.
func Assign(group, consumer string, delivered int64, list []Claim) Event {
	args := [][]byte{text(group), text(consumer), number(delivered)}
	for _, c := range list {
		args = append(args, c.ID.Append(nil), number(c.Count))
	}
	return Event{Name: assign, Args: args}
}

// Acknowledge ends the delivery of entries.
func Acknowledge(group string, list []ID) Event {
	return Event{Name: acknowledge, Args: ids([][]byte{text(group)}, list)}
}

// maxClaims bounds the entries of an event.
const maxClaims = 10_000

// Restate gives events that make the stream without its entries, and change nothing where all records are there.
func (s *Stream) Restate() (events []Event) {
	if !s.Exists {
		return nil
	}
	events = append(events, SetLast(s.Last, s.Deleted, s.Added))
	for _, name := range slices.Sorted(maps.Keys(s.groups)) {
		g := s.groups[name]
		events = append(events, SetGroup(name, g.Last, g.Read))
		for _, consumer := range slices.Sorted(maps.Keys(g.consumers)) {
			events = append(events, AddConsumer(name, consumer, g.consumers[consumer].Seen))
		}
		var list []Claim
		var of Pending
		end := func() {
			if len(list) > 0 {
				events = append(events, Assign(name, of.Consumer, of.Delivered, list))
				list = nil
			}
		}
		g.EachPending(ID{}, MaxID, func(id ID, p *Pending) bool {
			if p.Consumer != of.Consumer || p.Delivered != of.Delivered || len(list) == maxClaims {
				end()
				of = *p
			}
			list = append(list, Claim{id, p.Count})
			return true
		})
		end()
	}
	return events
}

// Record is the event as it is appended.
func (e *Event) Record(key []byte, now time.Time) record.Record {
	r := record.Record{Key: key, Time: now, Value: e.Fields}
	name := []byte(e.Name)
	if e.Name == "" {
		name = e.ID.Append(make([]byte, 0, 24))
		if value, ok := plain(e.Fields); ok {
			r.Value = value
		} else {
			name = append(name, '*')
		}
	} else if r.Deleted = e.Name == drop; !r.Deleted {
		r.Value = AppendStrings(nil, e.Args...)
	}
	r.Headers = []record.Header{{Key: Header, Value: name}}
	return r
}

// valueField is the name of the field that is the value of a record as other protocols see it.
const valueField = "value"

// plain gives the value of an entry that has one field, which is the value.
func plain(fields []byte) ([]byte, bool) {
	rest, ok := bytes.CutPrefix(fields, plainBegin)
	if !ok {
		return nil, false
	}
	_, rest, ok = length(rest, '$')
	return rest[:max(len(rest)-2, 0)], ok
}

var plainBegin = []byte("*2\r\n$5\r\n" + valueField + "\r\n")

// AppendStrings writes strings as an array of the protocol of Redis.
func AppendStrings(b []byte, list ...[]byte) []byte {
	size := len("*10\r\n")
	for _, s := range list {
		size += len(s) + len("$100\r\n\r\n")
	}
	b = slices.Grow(b, size)
	b = append(strconv.AppendInt(append(b, '*'), int64(len(list)), 10), '\r', '\n')
	for _, s := range list {
		b = append(strconv.AppendInt(append(b, '$'), int64(len(s)), 10), '\r', '\n')
		b = append(append(b, s...), '\r', '\n')
	}
	return b
}

// ParseStrings reads what AppendStrings wrote.
func ParseStrings(b []byte) (list [][]byte, ok bool) {
	n, b, ok := length(b, '*')
	if !ok || n > len(b)/5+1 {
		return nil, false
	}
	list = make([][]byte, n)
	for i := range list {
		var size int
		if size, b, ok = length(b, '$'); !ok || size+2 > len(b) || b[size] != '\r' || b[size+1] != '\n' {
			return nil, false
		}
		list[i], b = b[:size:size], b[size+2:]
	}
	return list, len(b) == 0
}

func length(b []byte, kind byte) (n int, rest []byte, ok bool) {
	line, rest, ok := bytes.Cut(b, []byte("\r\n"))
	if !ok || len(line) < 2 || line[0] != kind {
		return 0, nil, false
	}
	n, err := strconv.Atoi(string(line[1:]))
	return n, rest, err == nil && n >= 0
}

// Replay takes a record of the key, which was appended at a time. It is final.
func (s *Stream) Replay(r *record.Record, at keytable.Version, appended time.Time) {
	defer s.Keep()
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
		s.foreign(r, at, appended)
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

// FieldsOf are the fields of an entry whose record has a value, which is the only field if it is plain.
func FieldsOf(value []byte, plain bool) []byte {
	if plain {
		return AppendStrings(nil, []byte(valueField), value)
	}
	return value
}

// foreign takes a record of another protocol: its value and its headers are the fields.
func (s *Stream) foreign(r *record.Record, at keytable.Version, appended time.Time) {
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
