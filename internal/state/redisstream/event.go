package redisstream

import (
	"bytes"
	"slices"
	"strconv"
	"time"

	"github.com/quirelog/quire/record"
)

// Header is the record header that marks a stream event. Its value is either an entry ID or the name of another
// event, whose arguments are then the record's value. A record without this header is an entry written through
// another protocol.
const Header = "redis-stream"

// TimeHeader holds the original append time, in Unix milliseconds, of a record that was written through another
// protocol and restored from a backup. The ID of such an entry derives from its append time and must not
// change: groups refer to it, and later entries with lower IDs would be dropped.
const TimeHeader = "redis-stream-time"

// Event is one change to a stream. Its fields or arguments are encoded as a RESP array of strings.
type Event struct {
	// Name is the kind of event. It is empty for a new entry.
	Name string
	// ID and Fields are the ID and the encoded fields of a new entry.
	ID     ID
	Fields []byte
	// foreign is set for an entry written through another protocol.
	foreign bool
	Args    [][]byte
}

// The names of the events that change a stream. The comment on each lists its arguments.
const (
	drop         = "drop"          // no arguments
	trim         = "trim"          // lowest ID to keep
	remove       = "remove"        // IDs
	setLast      = "set"           // last ID, highest deleted ID, number of entries ever added
	setGroup     = "group"         // group, last delivered ID, entries read
	dropGroup    = "drop-group"    // group
	addConsumer  = "consumer"      // group, consumer, time
	dropMember   = "drop-consumer" // group, consumer
	deliver      = "deliver"       // group, consumer, time, IDs
	deliverNoAck = "pass"          // group, consumer, time, IDs; delivered with NOACK
	assign       = "assign"        // group, consumer, time, pairs of ID and delivery count
	acknowledge  = "ack"           // group, IDs
)

// Wakes reports whether the event must wake blocked readers.
func (e *Event) Wakes() bool {
	return e.Name == "" || e.Name == drop || e.Name == setGroup || e.Name == dropGroup
}

// Consumes reports whether the event only removes something from the stream, or delivers or acknowledges entries.
func (e *Event) Consumes() bool {
	switch e.Name {
	case drop, trim, remove, dropGroup, dropMember, deliver, deliverNoAck, assign, acknowledge:
		return true
	}
	return false
}

// Chains reports whether later events can be chosen before this one has a version in the log. That is so unless the
// event changes where a replay starts, or which broker may write.
func (e *Event) Chains() bool {
	return e.Name == "" || e.Name == setLast || e.Name == setGroup || e.Name == addConsumer || e.Consumes() && e.Name != drop
}

func text(s string) []byte { return []byte(s) }

func number(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

func ids(args [][]byte, list []ID) [][]byte {
	for _, id := range list {
		args = append(args, id.Append(nil))
	}
	return args
}

// Add returns an event that appends an entry.
func Add(id ID, fields []byte) Event { return Event{ID: id, Fields: fields} }

// Drop returns an event that deletes the stream.
func Drop() Event { return Event{Name: drop} }

// Trim returns an event that removes all entries before id.
func Trim(id ID) Event { return Event{Name: trim, Args: [][]byte{id.Append(nil)}} }

// Remove returns an event that deletes the listed entries.
func Remove(list []ID) Event { return Event{Name: remove, Args: ids(nil, list)} }

// SetLast returns an event that sets the stream's last ID, highest deleted ID and number of entries ever added.
func SetLast(last, deleted ID, added uint64) Event {
	return Event{Name: setLast, Args: [][]byte{last.Append(nil), deleted.Append(nil), strconv.AppendUint(nil, added, 10)}}
}

// SetGroup returns an event that creates a group or sets its position.
func SetGroup(group string, last ID, read int64) Event {
	return Event{Name: setGroup, Args: [][]byte{text(group), last.Append(nil), number(read)}}
}

// DropGroup returns an event that deletes a group.
func DropGroup(group string) Event { return Event{Name: dropGroup, Args: [][]byte{text(group)}} }

// AddConsumer returns an event that creates a consumer.
func AddConsumer(group, consumer string, now int64) Event {
	return Event{Name: addConsumer, Args: [][]byte{text(group), text(consumer), number(now)}}
}

// DropConsumer returns an event that deletes a consumer and its pending entries.
func DropConsumer(group, consumer string) Event {
	return Event{Name: dropMember, Args: [][]byte{text(group), text(consumer)}}
}

// Deliver returns an event that records the first delivery of entries to a consumer. If pending is false, the
// entries need no acknowledgement.
func Deliver(group, consumer string, now int64, list []ID, pending bool) Event {
	name := deliver
	if !pending {
		name = deliverNoAck
	}
	return Event{Name: name, Args: ids([][]byte{text(group), text(consumer), number(now)}, list)}
}

// Activate returns an event that sets the time at which a consumer was last active.
func Activate(group, consumer string, now int64) Event {
	return Deliver(group, consumer, now, nil, true)
}

// Claim identifies an entry that is assigned to a consumer, with its new delivery count.
type Claim struct {
	ID    ID
	Count int64
}

// Assign returns an event that makes the listed entries pending for a consumer, replacing any previous owner.
func Assign(group, consumer string, delivered int64, list []Claim) Event {
	args := [][]byte{text(group), text(consumer), number(delivered)}
	for _, c := range list {
		args = append(args, c.ID.Append(nil), number(c.Count))
	}
	return Event{Name: assign, Args: args}
}

// Acknowledge returns an event that removes entries from a group's pending list.
func Acknowledge(group string, list []ID) Event {
	return Event{Name: acknowledge, Args: ids([][]byte{text(group)}, list)}
}

// Record encodes the event as a log record with the given key.
func (e *Event) Record(key []byte, now time.Time) record.Record {
	if e.Name == copyEntry {
		return e.copyRecord(key, now)
	}
	r := record.Record{Key: key, Time: now, Value: e.Fields}
	name := []byte(e.Name)
	if e.Name == "" {
		name = e.ID.Append(make([]byte, 0, 24))
		if value, ok := plainValue(e.Fields); ok {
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

// valueField is the entry field that corresponds to a record's value in other protocols.
const valueField = "value"

// plainValue returns the value of an entry whose only field is valueField, and reports whether the entry has
// that form.
func plainValue(fields []byte) ([]byte, bool) {
	rest, ok := bytes.CutPrefix(fields, plainPrefix)
	if !ok {
		return nil, false
	}
	_, rest, ok = length(rest, '$')
	return rest[:max(len(rest)-2, 0)], ok
}

var plainPrefix = []byte("*2\r\n$5\r\n" + valueField + "\r\n")

// AppendStrings appends list to b as a RESP array of bulk strings.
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

// ParseStrings decodes the output of AppendStrings. The results point into b.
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
