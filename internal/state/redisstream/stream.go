// Package redisstream is the state machine of a Redis stream: its entries and consumer groups. It is
// deterministic and does no I/O.
//
// Every change is an [Event], and every event is stored as a log record with the stream's key, so all brokers
// derive the same state from the same log. A writer chooses events based on the current state and applies them
// tentatively. It then appends them on the condition that the key has no newer records, and commits them if the
// append succeeds or rolls them back if it fails. [Commands] chooses the events of each Redis command.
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
	// addUndoLen lets consecutive new entries share one rollback function. It is the length of the undo list
	// just after such a function was last pushed. While the list still has that length, no further one is
	// needed.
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
	// evictedBytes is the length that Fields had when it was evicted.
	evictedBytes uint32
}

// Size estimates the heap memory that the stream refers to, in bytes.
func (s *Stream) Size() int64 { return int64(s.bytes+s.bytes/8) + s.IndexSize() }

// IndexSize estimates the memory that the stream uses apart from its entries' field data, and so cannot be
// freed by EvictFields.
func (s *Stream) IndexSize() int64 {
	const entry, pending, group, consumer = 80, 80, 500, 120
	n := s.entries.len()*entry + cap(s.undo)*8
	for _, g := range s.groups {
		n += group + g.pending.len()*pending + len(g.consumers)*consumer
	}
	return int64(n)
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

// Commit makes all applied events final.
func (s *Stream) Commit() {
	const maxIdleUndoSteps = 1024
	if clear(s.undo); cap(s.undo) > maxIdleUndoSteps {
		s.undo = nil
	}
	s.undo, s.addUndoLen = s.undo[:0], 0
}

// Savepoint is a position among the events that were applied since the last Commit. The zero value is before them all.
type Savepoint int

// Savepoint returns the position after the events applied so far.
func (s *Stream) Savepoint() Savepoint {
	s.addUndoLen = 0
	return Savepoint(len(s.undo))
}

// RollbackTo reverts the events applied after a savepoint.
func (s *Stream) RollbackTo(p Savepoint) {
	for i := len(s.undo) - 1; i >= int(p); i-- {
		s.undo[i]()
	}
	clear(s.undo[p:])
	s.undo, s.addUndoLen = s.undo[:p], 0
}

// Rollback reverts the events applied since the last Commit.
func (s *Stream) Rollback() {
	s.RollbackTo(0)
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
		s.bytes -= len(e.Fields)
		e.evictedBytes += uint32(len(e.Fields))
		e.Fields, s.evictedTo = nil, id
		return s.bytes > limit/2
	})
}
