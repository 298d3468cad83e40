// Package redisstream says what the records of a key mean that is a stream of Redis: its entries, and the groups that
// share them. It is pure.
//
// All that changes a stream is an event, and each event is a record of its key: so any broker makes the same stream of
// the same log. Whoever changes a stream decides by its present state, appends the events under the condition that
// nobody else has appended any, and takes them back if that fails.
package redisstream

import "github.com/quirelog/quire/internal/reading/keytable"

// Stream is the state of a key after all its events. The zero value is a key that is no stream.
type Stream struct {
	// Exists: there is a stream, which may have no entries.
	Exists bool
	// Last is the id that was given last, Deleted the highest one that was removed, and Added counts all there were.
	Last, Deleted ID
	Added         uint64

	entries sorted[Entry]
	groups  map[string]*Group
	// undo takes the events since the last Keep back, the last one first.
	undo []func()
	// adding is how long undo was when it last got a step that takes entries back.
	adding int
	// bytes are those of the entries in memory, forgotten is before which none are.
	bytes     int
	forgotten ID
}

// Entry is what a stream has under an id.
type Entry struct {
	// At is the version of its record.
	At keytable.Version
	// Fields are the names and values, as AppendStrings writes them; nil if they have to be read from the log.
	Fields []byte
	// Plain: the value of the record is that of the only field.
	Plain bool
	// foreign: the record has no other fields than these.
	foreign bool
}

// Size is about what the state takes in memory.
func (s *Stream) Size() int64 {
	const entry, pending, group = 72, 80, 1000
	n := s.bytes + s.entries.len()*entry
	for _, g := range s.groups {
		n += group + g.pending.len()*pending
	}
	return int64(n)
}

// Group is a group of consumers.
type Group struct {
	// Last is the id that was delivered last. Read counts the entries up to there, and is negative if nobody knows.
	Last ID
	Read int64

	pending   sorted[Pending]
	consumers map[string]*Consumer
}

// Consumer is one of a group.
type Consumer struct {
	// Seen is when it was heard of last, Active when it got something, in milliseconds; 0 is never.
	Seen, Active int64
	// Pending counts the entries that it has not acknowledged.
	Pending int
}

// Pending is an entry that a consumer has and has not acknowledged.
type Pending struct {
	Consumer string
	// Delivered is when it was handed out last, in milliseconds, and Count how often.
	Delivered int64
	Count     int64
}

// Len counts the entries.
func (s *Stream) Len() int { return s.entries.len() }

// First is the id of the first entry, zero if there is none.
func (s *Stream) First() (first ID) {
	s.Each(ID{}, MaxID, func(id ID, _ *Entry) bool {
		first = id
		return false
	})
	return first
}

// Entry finds one.
func (s *Stream) Entry(id ID) *Entry { return s.entries.get(id) }

// Each calls f for the entries from one id to another, both included, until it says false. Back does so from the end.
func (s *Stream) Each(from, to ID, f func(ID, *Entry) bool) { s.entries.each(from, to, f) }

// Back is Each from the last entry to the first.
func (s *Stream) Back(from, to ID, f func(ID, *Entry) bool) { s.entries.back(from, to, f) }

// Group finds a group, nil if there is none.
func (s *Stream) Group(name string) *Group { return s.groups[name] }

// Groups are all groups by their names.
func (s *Stream) Groups() map[string]*Group { return s.groups }

// Pending finds an entry that is not acknowledged.
func (g *Group) Pending(id ID) *Pending { return g.pending.get(id) }

// PendingLen counts them.
func (g *Group) PendingLen() int { return g.pending.len() }

// EachPending calls f for them from one id to another, both included, until it says false.
func (g *Group) EachPending(from, to ID, f func(ID, *Pending) bool) { g.pending.each(from, to, f) }

// Consumer finds one, nil if there is none.
func (g *Group) Consumer(name string) *Consumer { return g.consumers[name] }

// Consumers are all of them by their names.
func (g *Group) Consumers() map[string]*Consumer { return g.consumers }

// Keep makes the events since the last one final.
func (s *Stream) Keep() {
	clear(s.undo)
	s.undo, s.adding = s.undo[:0], 0
}

// Undo takes them back.
func (s *Stream) Undo() {
	for i := len(s.undo) - 1; i >= 0; i-- {
		s.undo[i]()
	}
	s.Keep()
}

// Forget lets go of the fields of the oldest entries if those in memory take more than some bytes. They are read from the
// log then. It comes after Keep.
func (s *Stream) Forget(most int) {
	if s.bytes <= most {
		return
	}
	s.Each(s.forgotten, MaxID, func(id ID, e *Entry) bool {
		if e.foreign && !e.Plain {
			return true // its headers have fields as well
		}
		s.bytes -= len(e.Fields)
		e.Fields, s.forgotten = nil, id
		return s.bytes > most/2
	})
}

// removedAfter says whether an entry behind an id was removed, though others before it are there: then nobody can count.
func (s *Stream) removedAfter(id ID) bool {
	return s.Len() > 0 && s.Deleted != ID{} && id.Compare(s.Deleted) <= 0
}

// CountTo is how many entries there have ever been up to an id, or negative if nobody knows.
func (s *Stream) CountTo(id ID) int64 {
	added, first := int64(s.Added), s.First()
	switch order := id.Compare(s.Last); {
	case added == 0:
		return 0
	case s.Len() == 0 && order <= 0, order == 0:
		return added
	case order > 0:
		return -1
	case s.Deleted != ID{} && s.Deleted.Compare(first) >= 0:
		return -1
	case id.Compare(first) < 0:
		return added - int64(s.Len())
	case id == first:
		return added - int64(s.Len()) + 1
	}
	return -1
}

// Lag is how many entries a group has not had yet, or negative if nobody knows.
func (s *Stream) Lag(g *Group) int64 {
	if s.Added == 0 {
		return 0
	}
	read := g.Read
	if read < 0 || s.removedAfter(g.Last) {
		if read = s.CountTo(g.Last); read < 0 {
			return -1
		}
	}
	return int64(s.Added) - read
}

// CountWith is how many entries a group has had when it gets the one with an id next.
func (s *Stream) CountWith(g *Group, id ID) int64 {
	if g.Read >= 0 && !s.removedAfter(id) {
		return g.Read + 1
	}
	return s.CountTo(id)
}
