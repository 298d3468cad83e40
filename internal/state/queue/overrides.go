package queue

import (
	"maps"
	"slices"
	"time"

	"github.com/zeebo/xxh3"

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
	unread map[keyindex.Place]override
	// byOrigin finds the overrides of records that reach the queue as copies made by compaction.
	byOrigin map[Origin]keyindex.Place
	// recent lists the remembered cancellations, oldest first, and canceled has the same keys. Its value is 0, or the
	// hash of the ID of a record that had left the log; see RememberID.
	recent     []keyindex.Place
	canceled   map[keyindex.Place]uint64
	lastCancel ident.Timestamp
	// encoded caches the section, which is part of every write. It is nil after a change.
	encoded []byte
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
	if v := o.unread[r.Place]; v.Epoch == r.Epoch {
		return v.action
	}
	return NoOverride
}

// Fits reports whether Set would stay within MaxOverrides.
func (o *Overrides) Fits(p keyindex.Place) bool {
	_, replaces := o.unread[p]
	return replaces || len(o.unread) < MaxOverrides
}

// Set sets the override of a record for which State.IsUnread and Fits hold. A cancellation is final.
func (o *Overrides) Set(r *LogRecord, action Override) {
	if o.Of(r) == OverrideCancel {
		return
	}
	o.remove(r.Place)
	if o.unread == nil {
		o.unread, o.byOrigin = map[keyindex.Place]override{}, map[Origin]keyindex.Place{}
	}
	if o.unread[r.Place], o.encoded = (override{*r, action}), nil; r.Origin != 0 {
		o.byOrigin[r.Origin] = r.Place
	}
}

func (o *Overrides) remove(p keyindex.Place) {
	v, ok := o.unread[p]
	if !ok {
		return
	}
	delete(o.unread, p)
	delete(o.byOrigin, v.Origin)
	if o.encoded = nil; len(o.unread) == 0 {
		o.unread, o.byOrigin = nil, nil
	}
}

// UnreadCanceled returns the number of canceled records that are still ahead of the cursor.
func (o *Overrides) UnreadCanceled() (n uint64) {
	for _, v := range o.unread {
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
	if o.WasCanceled(p) {
		o.canceled[p], o.encoded = hashOfID(id), nil
	}
}

// RemembersID reports whether RememberID was called with these arguments.
func (o *Overrides) RemembersID(p keyindex.Place, id string) bool {
	return o.canceled[p] == hashOfID(id)
}

func hashOfID(id string) uint64 { return max(xxh3.HashString(id), 1) }

func (o *Overrides) remember(day ident.Timestamp, p keyindex.Place) {
	if o.lastCancel, o.encoded = day, nil; o.WasCanceled(p) {
		return
	}
	if o.canceled == nil {
		o.canceled = map[keyindex.Place]uint64{}
	}
	if len(o.recent) == maxRememberedCancels {
		delete(o.canceled, o.recent[0])
		o.recent = o.recent[1:]
	}
	o.recent, o.canceled[p] = append(o.recent, p), 0
}

// opened forgets the cancellation of a record that is in the queue again, for example after a redrive.
func (o *Overrides) opened(p keyindex.Place) {
	if o.canceled != nil && o.WasCanceled(p) {
		delete(o.canceled, p)
		o.recent, o.encoded = slices.DeleteFunc(o.recent, func(other keyindex.Place) bool { return other == p }), nil
	}
}

// applyOverride applies and frees the override of a record that is being ingested. It reports whether the record is canceled.
func (s *State) applyOverride(t *FetchedRecord) (canceled bool) {
	o := &s.Overrides
	if o.unread == nil {
		return false
	}
	v, found := o.unread[t.Place]
	if found && v.Epoch != t.Epoch {
		o.remove(t.Place) // the override was for a record that the log has lost
		found = false
	}
	if original, ok := o.byOrigin[t.Origin]; !found && ok {
		v, found = o.unread[original]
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
	unread, recent := len(o.unread), len(o.recent)
	s.dropPassedOverrides()
	switch {
	case recent == 0:
	case o.lastCancel == 0:
		o.lastCancel, o.encoded = day, nil
		return true
	case day.Sub(o.lastCancel) >= cancelMemory:
		o.recent, o.canceled, o.lastCancel, o.encoded = nil, nil, 0, nil
	}
	return len(o.unread) != unread || len(o.recent) != recent
}

func (s *State) dropPassedOverrides() {
	for p, v := range s.Overrides.unread {
		awaitsCopy := v.Origin != 0 && slices.ContainsFunc(s.cursor.Gaps, func(g cursors.Gap) bool { return g.KeyRange.Contains(v.Position) })
		if !awaitsCopy && !s.IsUnread(&v.LogRecord) {
			s.Overrides.remove(p)
		}
	}
}

// narrowOverrides keeps the overrides of one shard; see State.narrow. Each shard remembers all recent cancellations.
func (s *State) narrowOverrides() {
	own := s.keyRanges()[0]
	for p, v := range s.Overrides.unread {
		if !own.Contains(v.Position) {
			s.Overrides.remove(p)
		}
	}
}

// sorted returns the overrides in the order of their records.
func (o *Overrides) sorted() []override {
	return slices.SortedFunc(maps.Values(o.unread), func(a, b override) int { return comparePlaces(a.Place, b.Place) })
}
