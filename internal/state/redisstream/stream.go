// Package redisstream is the state machine of a Redis stream: its entries and consumer groups. It is
// deterministic and does no I/O.
//
// Every change is an [Event], and every event is stored as a log record with the stream's key, so all brokers
// derive the same state from the same log. A writer chooses events based on the current state and applies them
// tentatively. It then appends them on the condition that the key has no newer records, and commits them if the
// append succeeds or rolls them back if it fails.
package redisstream

import "github.com/quirelog/quire/internal/state/keyindex"

// Stream is the state that results from applying a key's events. The zero value is a stream that does not
// exist.
type Stream struct {
	// Exists is set if the stream exists, even if it has no entries.
	Exists bool
	// Last is the most recently assigned ID, Deleted is the highest explicitly deleted ID, and Added counts all
	// entries ever added.
	Last, Deleted ID
	Added         uint64

	entries sorted[Entry]
	groups  map[string]*Group
	// undo holds the steps that roll back the events applied since the last Commit. They run in reverse order.
	undo []func()
	// addUndoLen is len(undo) after the last step that rolls back added entries. While the two are equal,
	// further additions share that step.
	addUndoLen int
	// bytes is the size of the entry fields held in memory. evictedTo is the ID at which EvictFields resumes.
	bytes     int
	evictedTo ID
}

// Entry is one entry of a stream.
type Entry struct {
	// At is the version of the entry's record.
	At keyindex.Version
	// Fields holds the field names and values as encoded by AppendStrings. It is nil if they were evicted and
	// must be read from the log.
	Fields []byte
	// Plain is set if the entry's only field is "value", whose content is stored unencoded as the record's
	// value.
	Plain bool
	// foreign is set if the record was written through another protocol, so that its headers are fields too.
	foreign bool
}

// Size estimates the stream's memory use in bytes.
func (s *Stream) Size() int64 {
	const entry, pending, group = 72, 80, 1000
	n := s.bytes + s.entries.len()*entry
	for _, g := range s.groups {
		n += group + g.pending.len()*pending
	}
	return int64(n)
}

// Group is a consumer group of a stream.
type Group struct {
	// Last is the last delivered ID. Read is the number of entries up to and including it, or negative if
	// unknown.
	Last ID
	Read int64

	pending   sorted[Pending]
	consumers map[string]*Consumer
}

// Consumer is a member of a group.
type Consumer struct {
	// Seen is the time of the consumer's last request, and Active the time of its last delivery. Both are in
	// Unix milliseconds, and 0 means never.
	Seen, Active int64
	// Pending is the number of entries that the consumer has not acknowledged.
	Pending int
}

// Pending describes an entry that was delivered to a consumer and not yet acknowledged.
type Pending struct {
	Consumer string
	// Delivered is the time of the last delivery in Unix milliseconds, and Count is the number of deliveries.
	Delivered int64
	Count     int64
}

// Len returns the number of entries.
func (s *Stream) Len() int { return s.entries.len() }

// First returns the ID of the first entry, or the zero ID if the stream is empty.
func (s *Stream) First() (first ID) {
	s.Each(ID{}, MaxID, func(id ID, _ *Entry) bool {
		first = id
		return false
	})
	return first
}

// Entry returns the entry with the given ID, or nil.
func (s *Stream) Entry(id ID) *Entry { return s.entries.get(id) }

// Each calls f in ascending order for the entries with IDs in [from, to], until f returns false.
func (s *Stream) Each(from, to ID, f func(ID, *Entry) bool) { s.entries.each(from, to, f) }

// EachReverse is like Each, in descending order.
func (s *Stream) EachReverse(from, to ID, f func(ID, *Entry) bool) {
	s.entries.eachReverse(from, to, f)
}

// Group returns the named group, or nil.
func (s *Stream) Group(name string) *Group { return s.groups[name] }

// Groups returns all groups by name. The caller must not modify the map.
func (s *Stream) Groups() map[string]*Group { return s.groups }

// Pending returns the pending entry with the given ID, or nil.
func (g *Group) Pending(id ID) *Pending { return g.pending.get(id) }

// PendingLen returns the number of pending entries.
func (g *Group) PendingLen() int { return g.pending.len() }

// EachPending calls f in ascending order for the pending entries with IDs in [from, to], until f returns false.
func (g *Group) EachPending(from, to ID, f func(ID, *Pending) bool) { g.pending.each(from, to, f) }

// Consumer returns the named consumer, or nil.
func (g *Group) Consumer(name string) *Consumer { return g.consumers[name] }

// Consumers returns all consumers by name. The caller must not modify the map.
func (g *Group) Consumers() map[string]*Consumer { return g.consumers }

// Commit makes all applied events final.
func (s *Stream) Commit() {
	clear(s.undo)
	s.undo, s.addUndoLen = s.undo[:0], 0
}

// Rollback reverts the events applied since the last Commit.
func (s *Stream) Rollback() {
	for i := len(s.undo) - 1; i >= 0; i-- {
		s.undo[i]()
	}
	s.Commit()
}

// EvictFields frees memory if the entries' fields take more than limit bytes. It drops the fields of the oldest
// entries until at most half of limit is used; they must then be read from the log. There must be no
// uncommitted events.
func (s *Stream) EvictFields(limit int) {
	if s.bytes <= limit {
		return
	}
	s.Each(s.evictedTo, MaxID, func(id ID, e *Entry) bool {
		if e.foreign && !e.Plain {
			return true // fields from headers cannot be rebuilt from the record's value
		}
		s.bytes -= len(e.Fields)
		e.Fields, s.evictedTo = nil, id
		return s.bytes > limit/2
	})
}

// removedAfter reports whether a non-empty stream has a deleted entry at or after id, which makes read counters
// unreliable.
func (s *Stream) removedAfter(id ID) bool {
	return s.Len() > 0 && s.Deleted != ID{} && id.Compare(s.Deleted) <= 0
}

// CountTo returns the number of entries ever added up to and including id, or -1 if that cannot be determined.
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

// Lag returns the number of entries not yet delivered to g, or -1 if that cannot be determined.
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

// CountWith returns the value of g.Read after id is delivered as the group's next entry, or -1 if it is
// unknown.
func (s *Stream) CountWith(g *Group, id ID) int64 {
	if g.Read >= 0 && !s.removedAfter(id) {
		return g.Read + 1
	}
	return s.CountTo(id)
}
