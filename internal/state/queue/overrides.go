package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/deltalist"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

const (
	// MaxOverrides limits the unread records of a queue or shard that are canceled or set to run at once.
	MaxOverrides = 10_000
	// A queue remembers its latest maxRememberedCancels cancellations, until cancelMemory after the last one.
	maxRememberedCancels = 10_000
	cancelMemory         = time.Hour
)

// Override is what a queue does with a record when it reads it.
type Override uint8

// The overrides.
const (
	NoOverride Override = iota
	// OverrideCancel drops the record.
	OverrideCancel
	// OverrideRun ignores the record's delay.
	OverrideRun
)

// LogRecord identifies a record of the topic.
type LogRecord struct {
	Place keyindex.Place
	// Epoch distinguishes the record from one that gets its offset after the log has lost its tail.
	Epoch ident.Epoch
	// Position is the result of cursors.Position, which selects the cursor entry that reads the record.
	Position ident.Position
	// Origin is zero unless the topic is compacted.
	Origin Origin
}

// override is an Override for one unread record.
type override struct {
	LogRecord
	action Override
}

// Overrides holds the decisions about single records that are not open. Those about unread records are applied, and freed,
// when the cursor reaches them. The recent cancellations only serve to answer a retry, and never affect a delivery.
//
// The zero value is empty.
type Overrides struct {
	// Both lists are part of every write of the state.
	unread deltalist.List[override]
	// byOrigin finds the overrides of records that reach the queue as copies made by compaction.
	byOrigin map[Origin]keyindex.Place
	// recent lists the remembered cancellations, oldest first, and canceled finds them.
	recent     deltalist.List[cancellation]
	canceled   map[keyindex.Place]cancellation
	lastCancel ident.Timestamp
	// attempts has an entry for each of those whose job had been delivered.
	attempts deltalist.List[canceledAttempts]
	// cancels is the highest cancellation.number so far.
	cancels uint64
}

// cancellation is a remembered cancellation. id is 0, or the hash of the ID of a record that had left the log; see RememberID.
type cancellation struct {
	number, id uint64
	place      keyindex.Place
}

func (v override) Compare(other override) int         { return comparePlaces(v.Place, other.Place) }
func (c cancellation) Compare(other cancellation) int { return cmp.Compare(c.number, other.number) }

// at returns the override of the unread record at p.
func (o *Overrides) at(p keyindex.Place) (override, bool) {
	return o.unread.Find(override{LogRecord: LogRecord{Place: p}})
}

// IsUnread reports whether this queue or shard has yet to read a record.
func (s *State) IsUnread(r *LogRecord) bool { return precedes(&s.cursor, r) }

// precedes reports whether a reader at c will come to r. It relies on child ranges having higher IDs than their parents.
func precedes(c *cursors.Cursor, r *LogRecord) bool {
	i, _ := slices.BinarySearchFunc(c.Entries, r.Position, func(e cursors.Entry, p ident.Position) int {
		if e.KeyRange.Last < p {
			return -1
		}
		return 1
	})
	if i == len(c.Entries) || c.Entries[i].Unassigned() {
		return false
	}
	at := &c.Entries[i].Place
	return comparePlaces(keyindex.Place{Range: at.Range, Offset: at.Offset}, r.Place) <= 0
}

// Of returns the override of an unread record.
func (o *Overrides) Of(r *LogRecord) Override {
	if v, _ := o.at(r.Place); v.Epoch == r.Epoch {
		return v.action
	}
	return NoOverride
}

// Fits reports whether Set would stay within MaxOverrides.
func (o *Overrides) Fits(p keyindex.Place) bool {
	_, replaces := o.at(p)
	return replaces || o.unread.Len() < MaxOverrides
}

// Set sets the override of a record for which State.IsUnread and Fits hold. A cancellation is final.
func (o *Overrides) Set(r *LogRecord, action Override) {
	if o.Of(r) == OverrideCancel {
		return
	}
	o.remove(r.Place)
	o.unread = o.unread.With(override{*r, action})
	o.index(r)
}

// index adds an override to byOrigin.
func (o *Overrides) index(r *LogRecord) {
	if r.Origin == 0 {
		return
	}
	if o.byOrigin == nil {
		o.byOrigin = map[Origin]keyindex.Place{}
	}
	o.byOrigin[r.Origin] = r.Place
}

func (o *Overrides) remove(p keyindex.Place) {
	v, ok := o.at(p)
	if !ok {
		return
	}
	delete(o.byOrigin, v.Origin)
	if o.unread = o.unread.Without(v); o.unread.Len() == 0 {
		o.byOrigin = nil
	}
}

// UnreadCanceled returns the number of canceled records that are still ahead of the cursor.
func (o *Overrides) UnreadCanceled() (n uint64) {
	for v := range o.unread.All() {
		if v.action == OverrideCancel {
			n++
		}
	}
	return n
}

// WasCanceled reports whether the queue remembers that it has dropped the record at p because of a cancellation.
func (o *Overrides) WasCanceled(p keyindex.Place) bool {
	_, ok := o.canceled[p]
	return ok
}

// RememberID adds the record's ID to a remembered cancellation. That is needed if the log no longer has the record, because
// nothing else could then tell a retry from a request with a foreign ID.
func (o *Overrides) RememberID(p keyindex.Place, id string) {
	if c, ok := o.canceled[p]; ok {
		c.id = hashOfID(id)
		o.recent, o.canceled[p] = o.recent.With(c), c
	}
}

// RemembersID reports whether RememberID was called with these arguments.
func (o *Overrides) RemembersID(p keyindex.Place, id string) bool {
	return o.canceled[p].id == hashOfID(id)
}

func hashOfID(id string) uint64 { return max(xxh3.HashString(id), 1) }

func (o *Overrides) remember(day ident.Timestamp, p keyindex.Place) {
	if o.lastCancel = day; o.WasCanceled(p) {
		return
	}
	if o.canceled == nil {
		o.canceled = map[keyindex.Place]cancellation{}
	}
	if oldest, _ := o.recent.First(); o.recent.Len() == maxRememberedCancels {
		o.forget(oldest.place)
	}
	o.cancels++
	c := cancellation{number: o.cancels, place: p}
	o.recent, o.canceled[p] = o.recent.With(c), c
}

// forget drops the cancellation of the record at p, if there is one. That is needed when the record is in the queue again, for
// example after a redrive.
func (o *Overrides) forget(p keyindex.Place) {
	if c, ok := o.canceled[p]; ok {
		delete(o.canceled, p)
		o.recent = o.recent.Without(c)
		if a, ok := o.attempts.Find(canceledAttempts{place: p}); ok {
			o.attempts = o.attempts.Without(a)
		}
	}
}

// applyOverride applies and frees the override of a record that is being ingested. It reports whether the record is canceled.
func (s *State) applyOverride(t *FetchedRecord) (canceled bool) {
	o := &s.Overrides
	if o.unread.Len() == 0 {
		return false
	}
	v, found := o.at(t.Place)
	if found && v.Epoch != t.Epoch {
		o.remove(t.Place) // the override was for a record that the log has lost
		found = false
	}
	if original, ok := o.byOrigin[t.Origin]; !found && ok {
		v, found = o.at(original)
	}
	if !found {
		return false
	}
	o.remove(v.Place)
	s.Pin() // a second read of the record would find no override
	if v.action == OverrideRun {
		t.Delay, t.Due = 0, 0
		return false
	}
	o.remember(0, v.Place) // ExpireOverrides fills in the time
	return true
}

// ExpireOverrides frees the overrides of records that the cursor has passed without reading them, and the cancellations
// that no retry can ask for any more. It reports whether it has changed the state.
func (s *State) ExpireOverrides(day ident.Timestamp) (changed bool) {
	o := &s.Overrides
	unread, recent := o.unread.Len(), o.recent.Len()
	s.dropPassedOverrides()
	switch {
	case recent == 0:
	case o.lastCancel == 0:
		o.lastCancel = day
		return true
	case day.Sub(o.lastCancel) >= cancelMemory:
		o.recent, o.canceled, o.lastCancel = deltalist.List[cancellation]{}, nil, 0
		o.attempts = deltalist.List[canceledAttempts]{}
	}
	return o.unread.Len() != unread || o.recent.Len() != recent
}

func (s *State) dropPassedOverrides() {
	for v := range s.Overrides.unread.All() {
		awaitsCopy := v.Origin != 0 && slices.ContainsFunc(s.cursor.Gaps, func(g cursors.Gap) bool { return g.KeyRange.Contains(v.Position) })
		if !awaitsCopy && !s.IsUnread(&v.LogRecord) {
			s.Overrides.remove(v.Place)
		}
	}
}

// narrowOverrides keeps the overrides of one shard; see State.narrow. Each shard remembers all recent cancellations.
func (s *State) narrowOverrides() {
	own := s.keyRanges()[0]
	for v := range s.Overrides.unread.All() {
		if !own.Contains(v.Position) {
			s.Overrides.remove(v.Place)
		}
	}
}
