package producers

import (
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
)

const (
	// MaxMessages is how many message IDs a range remembers for deduplicating appends. A separate limit of the
	// same size applies to puts, deletes, adds and touches. Beyond the limit, or if the state's Account has no
	// more memory, the oldest IDs are dropped, even within the deduplication window.
	MaxMessages = 1 << 20
	// maxUnscoped is the number of message IDs that a range kept below feature level 4, where all of them had to
	// fit into one record.
	maxUnscoped = 100_000
	// MinKeyWriteWindow is the shortest duplicate window for puts, deletes, adds and touches.
	MinKeyWriteWindow = 2 * time.Hour
)

// Policy holds the deduplication settings that come from the topic's configuration.
type Policy struct {
	// Window is the topic's duplicate-window. Zero turns off deduplication of appends by ID.
	Window time.Duration
	// KafkaPartitioner is set if the range's keys need not hash into its key range.
	KafkaPartitioner bool
}

func (p *Policy) keyWriteWindow() time.Duration { return max(p.Window, MinKeyWriteWindow) }

// messages holds the message IDs that a range has seen recently. Appends and key writes have separate tables,
// because their deduplication windows differ and a table expires its IDs in arrival order.
type messages struct {
	appends, keyWrites idTable
	// unscoped holds the IDs of appends made below feature level 4, which are not combined with their keys. It
	// empties within one duplicate window after an upgrade.
	unscoped idTable
	// uploadsDroppedUntil is the latest last-use time of any upload that was evicted before its deduplication
	// window ended.
	uploadsDroppedUntil ident.Timestamp
}

func (s *State) placeOf(e *idEntry) Place {
	return Place{Range: s.id, Epoch: e.epoch, Offset: e.offset, AppendTime: e.at, Sum: e.sum}
}

// Duplicates returns the batch indexes of the duplicate messages. A message is a duplicate if its ID was
// appended within the duplicate window, or occurs earlier in the same batch. It also returns the location of
// the last original that it found in the log.
func (s *State) Duplicates(list []Message, now ident.Timestamp) (repeated []int, last Place) {
	for i := range list {
		m := &list[i]
		switch original, found := s.Original(m, now); {
		case found:
			last = original
		case !m.duplicate:
			continue
		}
		repeated = append(repeated, m.Index)
	}
	return repeated, last
}

// Original returns the location of the record that was appended with m's ID within the duplicate window. Its Range is
// always this range, although the record may be in an ancestor.
func (s *State) Original(m *Message, now ident.Timestamp) (_ Place, found bool) {
	since := windowStart(now, s.Policy.Window)
	e := s.messages.appends.find(m.ID, since)
	if e == nil {
		e = s.messages.unscoped.find(m.Unscoped, since)
	}
	if e == nil {
		return Place{}, false
	}
	return s.placeOf(e), true
}

// Remember stores the message IDs of an appended batch, so that retries are detected as duplicates. The base
// argument is the offset of the batch's first record.
func (s *State) Remember(list []Message, epoch ident.Epoch, base ident.Offset, now ident.Timestamp) {
	if s.Policy.Window == 0 || len(list) == 0 {
		return
	}
	table := &s.messages.appends
	table.expire(windowStart(now, s.Policy.Window))
	limit := min(MaxMessages, s.reserve(table, table.count+len(list)))
	for i := range list {
		e := idEntry{id: list[i].ID, at: now, epoch: epoch, offset: base + ident.Offset(list[i].Index)}
		table.add(&e, limit)
	}
	s.updateCharge()
}

// keyWriteSession is a reserved session number. In a batch with this session, the producer ID field holds the
// message ID of a key write (such as a put or delete) instead of a real producer's ID. The ID is stored there
// and not in a record header so that readers do not see it and it is not copied along with the record.
const keyWriteSession = math.MaxUint64

// KeyWriteFields returns the producer fields for the batch of a put, delete, add or touch. They carry the
// write's message ID in place of a producer ID.
func KeyWriteFields(id MessageID) batch.Producer {
	return batch.Producer{ID: batch.ProducerID(id), Session: keyWriteSession, First: 1, KeyRange: keyspace.Full()}
}

// FindKeyWrite returns the result of an earlier put, delete, add or touch with this message ID, if there was
// one within the deduplication window.
func (s *State) FindKeyWrite(id MessageID, now ident.Timestamp) (Place, bool) {
	e := s.messages.keyWrites.find(id, windowStart(now, s.Policy.keyWriteWindow()))
	if e == nil {
		return Place{}, false
	}
	return s.placeOf(e), true
}

// RememberKeyWrite stores the result of a put, delete, add or touch under its message ID, so that a retry gets
// the same result. The write must have been appended with KeyWriteFields.
func (s *State) RememberKeyWrite(id MessageID, at Place) {
	e := idEntry{id: id, at: at.AppendTime, epoch: at.Epoch, offset: at.Offset, sum: at.Sum}
	table := &s.messages.keyWrites
	table.expire(windowStart(at.AppendTime, s.Policy.keyWriteWindow()))
	table.add(&e, s.reserve(table, table.count+1))
	s.updateCharge()
}

// ShortAppendWindow returns the effective deduplication window for appends if the range has evicted message IDs
// early, and zero if the full window is still covered.
func (s *State) ShortAppendWindow(now ident.Timestamp) time.Duration {
	return shortWindow(max(s.messages.appends.droppedUntil, s.messages.unscoped.droppedUntil), now, s.Policy.Window)
}

// ShortKeyWriteWindow returns the effective deduplication window for puts, deletes, adds and touches if the
// range has evicted their message IDs early, and zero if the full window is still covered.
func (s *State) ShortKeyWriteWindow(now ident.Timestamp) time.Duration {
	return shortWindow(s.messages.keyWrites.droppedUntil, now, s.Policy.keyWriteWindow())
}

// expire forgets the message IDs that are older than their deduplication windows.
func (m *messages) expire(now ident.Timestamp, policy *Policy) {
	since := windowStart(now, policy.Window)
	m.appends.expire(since)
	m.unscoped.expire(since)
	m.keyWrites.expire(windowStart(now, policy.keyWriteWindow()))
}

// Messages returns the number of message IDs in memory; some may have expired.
func (s *State) Messages() int {
	return s.messages.appends.count + s.messages.keyWrites.count + s.messages.unscoped.count
}

func (m *messages) discard(from ident.Offset) {
	m.appends.discard(from)
	m.keyWrites.discard(from)
	m.unscoped.discard(from)
}

// child returns the message IDs that one child of a split needs, which are those of its own keys. IDs in the
// old format do not identify their key, so both children get all of those.
func (m *messages) child(keyRange keyspace.KeyRange) messages {
	return messages{
		appends: m.appends.within(keyRange), keyWrites: m.keyWrites.within(keyRange),
		unscoped: m.unscoped.within(keyspace.Full()), uploadsDroppedUntil: m.uploadsDroppedUntil,
	}
}

func mergeMessages(a, b *messages) messages {
	return messages{
		appends:   mergeTables(&a.appends, &b.appends, MaxMessages),
		keyWrites: mergeTables(&a.keyWrites, &b.keyWrites, MaxMessages),
		unscoped:  mergeTables(&a.unscoped, &b.unscoped, maxUnscoped),

		uploadsDroppedUntil: max(a.uploadsDroppedUntil, b.uploadsDroppedUntil),
	}
}
