package queue

import (
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
)

// A busy queue is cut into parts, once. Each part is a queue of its own whose cursor has one key range, so
// that another broker can serve it. The first part stays where the whole queue was, and decides for all:
// their settings, and their deletion.

// MaxParts bounds the parts of a queue.
const MaxParts = 8

// Slot is the highest byte of a position. A part has neighbouring slots, and a receipt names one.
type Slot uint8

const slots, slotShift = 256, 56

// SlotOf is the slot of a key's hash.
func SlotOf(key uint64) Slot { return Slot(key >> slotShift) }

// Part is the number of the part that has the slot, of so many parts.
func (s Slot) Part(of int) int { return int(s) * of / slots }

// Part names a part of a queue. The zero value is a whole queue.
type Part struct {
	// Number counts from 0, Of is how many parts there are.
	Number, Of int
}

// IsCut says whether the queue has several parts.
func (p Part) IsCut() bool { return p.Of > 0 }

// Valid says whether there can be such a part.
func (p Part) Valid() bool {
	return p == Part{} || p.Of >= 2 && p.Of <= MaxParts && p.Number >= 0 && p.Number < p.Of
}

func (p Part) firstSlot() Slot { return Slot((p.Number*slots + p.Of - 1) / p.Of) }

// keyRanges are the positions that the part reads. The end of the last part wraps around.
func (p Part) keyRanges() []keyspace.KeyRange {
	next := Part{p.Number + 1, p.Of}
	return []keyspace.KeyRange{{First: ident.Position(p.firstSlot()) << slotShift, Last: ident.Position(next.firstSlot())<<slotShift - 1}}
}

// share is the part's even share of a number. Those of all parts add up to it.
func (p Part) share(n uint64) uint64 { return (n + uint64(p.Of-1-p.Number)) / uint64(p.Of) }

// Layout is what a part remembers of the cut.
type Layout struct {
	Part
	// CutID tells the parts of this cut from those that a deleted or restored queue has left behind.
	CutID uint64
	// ByKey says that the records which were open or scheduled at the cut went to the parts of their keys.
	// Otherwise they stayed with the first part.
	ByKey bool
	// Revision counts the changes that all parts have to follow.
	Revision uint64

	// Only the first part has the rest. Pending: others may not have followed this revision yet.
	Pending, Deleting bool
	// Seeds are the first states of the other parts, until each has stored its own.
	Seeds [][]byte
}

// Revise notes in the first part a change that the others have to follow.
func (l *Layout) Revise() {
	if l.IsCut() {
		l.Revision++
		l.Pending = true
	}
}

// Followed notes that all parts have stored a revision.
func (l *Layout) Followed(revision uint64) {
	l.Seeds, l.Pending = nil, l.Pending && revision != l.Revision
}

// Mark is what a part writes into the records that it schedules: all parts share one schedule.
func (l *Layout) Mark() uint32 {
	if !l.IsCut() {
		return 0
	}
	return uint32(l.Number) + 1
}

// Fires says whether this part hands out a record of the schedule, by its mark and the hash of its key.
func (l *Layout) Fires(mark uint32, key uint64) bool {
	switch {
	case !l.IsCut():
		return true
	case mark > 0:
		return (mark-1)%uint32(l.Of) == uint32(l.Number) // a restored queue may be cut into fewer parts
	}
	return l.inherits(key)
}

// inherits says whether this part has a record that was read before the cut.
func (l *Layout) inherits(key uint64) bool {
	if l.ByKey {
		return SlotOf(key).Part(l.Of) == l.Number
	}
	return l.Number == 0
}

// slot is what a receipt for a record has to name to find it, also after a cut.
func (s *State) slot(r *record) Slot {
	switch {
	case s.IsCut():
		return s.firstSlot()
	case s.Ordered && s.NameSlots:
		return SlotOf(r.key)
	}
	return 0
}

// CanCut says whether the queue is whole, and all receipts would find their records after a cut.
func (s *State) CanCut() bool {
	for _, r := range s.timed {
		if s.Ordered && r.phase == leased && !r.slotNamed {
			return false
		}
	}
	return !s.IsCut()
}

// Cut appends the state of the first of so many parts, as HandOver does. The states of the others are in it,
// so that one write makes the whole cut. The queue is not to be used afterwards.
func (s *State) Cut(b []byte, now time.Duration, day ident.Timestamp, seal [8]byte, id uint64, parts int) ([]byte, error) {
	whole := s.HandOver(nil, now, day, seal)
	var first *State
	for number := range parts {
		part, err := Load(whole, now, day)
		if err != nil {
			return nil, err
		}
		part.narrow(Layout{Part: Part{number, parts}, CutID: id, ByKey: s.Ordered})
		if number == 0 {
			first = part
		} else {
			first.Seeds = append(first.Seeds, part.HandOver(nil, now, day, seal))
		}
	}
	first.Revise()
	return first.HandOver(b, now, day, seal), nil
}

// narrow makes one part of a whole queue.
func (s *State) narrow(l Layout) {
	s.Layout, s.cursor = l, s.cursor.Share(l.keyRanges())
	for r := s.last; r != nil; r = r.before {
		if !l.inherits(r.key) {
			s.Forget(r.place)
		}
	}
	switch {
	case l.ByKey:
		s.Scheduled = l.share(s.Scheduled) // until the part has seen the end of the schedule
	case l.Number > 0:
		s.Scheduled = 0
	}
	if l.Number > 0 {
		s.Missed, s.Dead = 0, 0
	}
}

// PartState chooses the state with which another part of this queue goes on: what that has stored, or its seed.
// It is nil if there is neither.
func (s *State) PartState(number int, stored []byte) []byte {
	// What cannot be read is for Load to report.
	if l, _, ok := loadLayout(stored); !ok || l.IsCut() && l.CutID == s.CutID {
		return stored
	}
	if len(s.Seeds) > 0 {
		return s.Seeds[number-1]
	}
	return nil
}

// Follow takes over the settings of the first part. Another order has to wait until no record is open, and
// none is taken in until then, see Reorder.
func (s *State) Follow(first *State) {
	if first.Revision >= s.Revision {
		s.Revision, s.MaxAttempts, s.Backoff = first.Revision, first.MaxAttempts, first.Backoff
		s.reordering = first.Ordered != s.Ordered
		s.Reorder()
	}
}

// Reorder changes the order if that has waited and can be done now, and says whether it did.
func (s *State) Reorder() bool {
	if !s.reordering || s.Open() > 0 {
		return false
	}
	s.Ordered, s.reordering = !s.Ordered, false
	return true
}

// Any part writes dead letters, and the first one settles them. So only the sum of their counts means
// something, and that of the first part may be below zero: they count modulo 2^64.

// DeadSettled notes that dead letters were redriven or discarded.
func (s *State) DeadSettled(n uint64) {
	if !s.IsCut() {
		n = min(n, s.Dead)
	}
	s.Dead -= n
}

// DeadTotal is how many dead letters a queue has, by the sum of the counts of its parts.
func DeadTotal(sum uint64) uint64 { return uint64(max(int64(sum), 0)) }
