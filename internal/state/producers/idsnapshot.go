package producers

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
)

// The keys of the control records that carry message IDs from segment to segment. FORMAT.md
// describes their values.
const (
	// IDsKey is the key of the records that hold scoped message IDs, which are digests of an ID together with
	// its record's key.
	IDsKey = "message-ids"
	// MessagesKey is the key of the record that holds unscoped message IDs, which are digests of the ID alone.
	MessagesKey = "messages"
)

// The format versions, stored in the first byte of each value.
const (
	idsVersion      = 1
	messagesVersion = 1
)

// Checkpoint encodes the whole deduplication state at the given log time, as the records of consecutive control
// batches. The caller must not change the state while it iterates.
//
// The message IDs come first and the producer snapshot second, and the last record of IDs shares a batch with
// the first record of that snapshot. A replay that has read the end of the producer snapshot therefore has
// everything, and StartsSnapshot is true only for the first batch.
func (s *State) Checkpoint(now ident.Timestamp) iter.Seq[[]*batch.Record] {
	return func(yield func([]*batch.Record) bool) {
		var next []*batch.Record
		for part := range s.messages.parts(now, &s.Policy) {
			if next != nil && !yield(next) {
				return
			}
			next = []*batch.Record{&part}
		}
		size := 0 // of the parts in next
		for part := range s.Snapshot(now) {
			if size > 0 && size+len(part.Value) > partSize {
				if !yield(next) {
					return
				}
				next, size = nil, 0
			}
			next, size = append(next, &part), size+len(part.Value)
		}
		if unscoped, some := s.snapshotUnscoped(); some {
			next = append(next, &unscoped)
		}
		if !s.Effects.Empty() {
			next = append(next, new(s.Effects.Snapshot()))
		}
		yield(next)
	}
}

// parts encodes the per-key message IDs as control records of about partSize bytes each. It yields no records
// if there is nothing to store.
func (m *messages) parts(now ident.Timestamp, policy *Policy) iter.Seq[batch.Record] {
	return func(yield func(batch.Record) bool) {
		if m.appends.count+m.keyWrites.count == 0 && shortWindow(m.uploadsDroppedUntil, now, policy.Window) == 0 {
			return
		}
		b := []byte{idsVersion, 0}
		for _, t := range []*idTable{&m.appends, &m.keyWrites} {
			b = binary.AppendUvarint(b, uint64(t.count))
			b = binary.AppendUvarint(b, uint64(t.droppedUntil))
		}
		b = binary.AppendUvarint(b, uint64(m.uploadsDroppedUntil))
		index, before := uint64(0), &idEntry{}
		for _, t := range []*idTable{&m.appends, &m.keyWrites} {
			for e := range t.all() {
				if len(b) >= partSize {
					if !yield(batch.Record{Key: []byte(IDsKey), Value: b}) {
						return
					}
					index++
					b = binary.AppendUvarint(append(make([]byte, 0, partSize+64), idsVersion), index)
				}
				b, before = appendEntry(b, e, before, t == &m.keyWrites), e
			}
		}
		yield(batch.Record{Key: []byte(IDsKey), Value: b})
	}
}

func appendEntry(b []byte, e, before *idEntry, withSum bool) []byte {
	b = append(b, e.id[:]...)
	b = varint.AppendDifference(b, uint64(e.at), uint64(before.at))
	b = varint.AppendDifference(b, uint64(e.epoch), uint64(before.epoch))
	b = varint.AppendDifference(b, uint64(e.offset), uint64(before.offset))
	if withSum {
		b = varint.AppendDifference(b, uint64(e.sum), uint64(before.sum))
	}
	return b
}

// scan decodes the next entry into e. Entries are delta-encoded, so e must hold the previous one.
func (e *idEntry) scan(in *varint.Scanner, withSum bool) {
	copy(e.id[:], in.Take(uint64(len(e.id))))
	e.at = ident.Timestamp(in.Difference(uint64(e.at)))
	e.epoch = ident.Epoch(in.Difference(uint64(e.epoch)))
	e.offset = ident.Offset(in.Difference(uint64(e.offset)))
	if withSum {
		e.sum = int64(in.Difference(uint64(e.sum)))
	}
}

// idLoader collects the message IDs of a snapshot that spans several records, during a replay.
type idLoader struct {
	messages messages
	parts    uint64
	// appends and keyWrites are the numbers of message IDs that remain to be read from the snapshot, for log
	// appends and for key writes (puts, deletes, adds and touches) respectively.
	appends, keyWrites uint64
	last               idEntry
}

func (l *idLoader) done() bool { return l.appends+l.keyWrites == 0 }

// replayIDs reads one control record of a snapshot of the per-key message IDs. The records of a snapshot are
// numbered. Record 0 starts a new snapshot, and discards any that a crash left incomplete.
func (s *State) replayIDs(value []byte) error {
	if len(value) == 0 || value[0] != idsVersion {
		return fmt.Errorf("%w: unsupported message ID snapshot version", ErrCorrupt)
	}
	in := varint.Scanner{Rest: value[1:]}
	index := in.Uvarint()
	if index == 0 {
		l := &idLoader{}
		m := &l.messages
		l.appends, m.appends.droppedUntil = in.Uvarint(), ident.Timestamp(in.Uvarint())
		l.keyWrites, m.keyWrites.droppedUntil = in.Uvarint(), ident.Timestamp(in.Uvarint())
		m.uploadsDroppedUntil = ident.Timestamp(in.Uvarint())
		if l.appends > MaxMessages || l.keyWrites > MaxMessages {
			return fmt.Errorf("%w: snapshot has %d append IDs and %d key write IDs, maximum is %d each", ErrCorrupt, l.appends, l.keyWrites, MaxMessages)
		}
		s.loading = l
		// The snapshot may be from a broker with more memory, so the tables may be too small for all its IDs.
		m.keyWrites.resize(min(int(l.keyWrites), s.reserve(&m.keyWrites, int(l.keyWrites))))
		m.appends.resize(min(int(l.appends), s.reserve(&m.appends, int(l.appends))))
	}
	l := s.loading
	if l == nil || index != l.parts {
		return fmt.Errorf("%w: message ID snapshot part %d is out of order", ErrCorrupt, index)
	}
	l.parts++
	for len(in.Rest) > 0 && !in.Bad && !l.done() {
		table, left := &l.messages.appends, &l.appends
		if l.appends == 0 {
			table, left = &l.messages.keyWrites, &l.keyWrites
		}
		l.last.scan(&in, l.appends == 0)
		table.push(&l.last, len(table.ring))
		*left--
	}
	if in.Bad || len(in.Rest) > 0 {
		return fmt.Errorf("%w: message ID snapshot part %d is malformed", ErrCorrupt, index)
	}
	return nil
}

// takeLoaded returns the message IDs that were replayed just before a producer snapshot, and resets the loader.
// It returns no IDs if their snapshot was incomplete.
func (s *State) takeLoaded() messages {
	l := s.loading
	if s.loading = nil; l == nil || !l.done() {
		return messages{}
	}
	return l.messages
}

// snapshotUnscoped encodes the message IDs that are stored in the old format, without their record's key, if
// there are any.
func (s *State) snapshotUnscoped() (r batch.Record, ok bool) {
	if s.messages.unscoped.count == 0 {
		return r, false
	}
	b, before := []byte{messagesVersion}, &idEntry{}
	for e := range s.messages.unscoped.all() {
		b, before = appendEntry(b, e, before, false), e
	}
	return batch.Record{Key: []byte(MessagesKey), Value: b}, true
}

func (s *State) replayUnscoped(value []byte) error {
	if len(value) == 0 || value[0] != messagesVersion {
		return fmt.Errorf("%w: unsupported version of the legacy message ID snapshot", ErrCorrupt)
	}
	var table idTable
	var e idEntry
	for in := (varint.Scanner{Rest: value[1:]}); len(in.Rest) > 0; {
		if e.scan(&in, false); in.Bad {
			return fmt.Errorf("%w: legacy message ID snapshot is malformed", ErrCorrupt)
		}
		table.push(&e, maxUnscoped)
	}
	s.messages.unscoped = table
	return nil
}
