// Package cache reads the log of a range as a cache: the newest value of each
// key, until it expires. It is pure: the broker gives it each batch, and asks it
// before it writes; values stay in the log, and answers say where.
//
// How a broker drives it, under the lock of the range:
//
//   - begin: Child or Merge of the parents' states; or New or Load, then Begin for
//     each segment of the lineage that is left, with Replay for each of its batches.
//     Begin again when a segment is opened
//   - write: Judge the condition at a time, append the record with that time to the
//     log and here, answer when it is committed. A control batch is appended here too
//   - Commit and Discard as the log goes
//   - read: Get, At and Scan, then the record at its place
//   - compact: Sweep; while Oldest gives an extent and Usage says that it is worth
//     it, Restate each of its batches; append what Emptied gives; let the segments
//     go that Free names in every range that continues theirs, and tell all of
//     these by Trim
//
// An answer whose Tick is set rests on an expiry that the log does not have yet:
// the broker commits a control batch at that time and asks again, so that nobody
// is told what a later reader under a slower clock would see undone (K6, I20).
package cache

import (
	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// State is a range read as a cache. Its Index has the log's side: what is
// appended, committed, compacted, split and merged.
type State struct{ *keytable.Index }

// New is the state of a range of which nothing has been replayed.
func New(id ident.RangeID, keyRange keyspace.KeyRange) State {
	return State{keytable.New(id, keyRange, reading{})}
}

// reading says what the records of a cache mean.
type reading struct{}

func (reading) Takes(k batch.RecordKind) bool { return k == batch.Value || k == batch.Tombstone }

// Replaces is true of all but copies, which may be of an older version than the key has (K1).
func (reading) Replaces(v *batch.View) bool { return v.Original.Epoch == 0 }

// Next keeps the highest version. A copy has that of its original, and moves the
// entry to where it stands itself.
func (reading) Next(before, next *keytable.Entry, v *batch.View) keytable.Entry {
	if next.Version.Compare(before.Version) < 0 {
		return *before
	}
	next.Expiry, next.Number = keytable.ExpiryOf(v.Expiry), int64(ShortOf(v.Value, v.Expiry))
	if v.Kind == batch.Tombstone {
		next.Size = 0
	}
	return *next
}

// Item is a key that has a value.
type Item struct {
	Version keytable.Version
	// Place is where the record stands now.
	Place keytable.Place
	// Expiry is zero for none.
	Expiry ident.Timestamp
	Short  Short
}

func (s State) item(e *keytable.Entry) Item {
	return Item{e.Version, s.PlaceOf(e), e.Expiry, Short(e.Number)}
}

// Answer is what Get says of a key.
type Answer struct {
	Item  Item
	Found bool
	// Tick: the value expires between the log clock and now. Commit a control
	// batch at now, and ask again.
	Tick bool
}

// Get looks a key up in the committed log. Now is the time by which an expiry
// has to be in the log; a reader that may be stale shows no Item with Tick.
func (s State) Get(key []byte, now ident.Timestamp) Answer {
	e := s.Index.Get(key)
	if !e.Live(s.Clock()) {
		return Answer{}
	}
	return Answer{Item: s.item(&e), Found: true, Tick: e.Expired(now)}
}

// At finds one version of a key: the newest wherever it stands now, even if it
// has expired, or an older one that is still where it was written. The record at
// that place has to be compared: a version that a user made up may name another
// key's.
func (s State) At(key []byte, v keytable.Version) (keytable.Place, bool) {
	if e := s.Index.Get(key); e.Version == v && e.Size > 0 {
		return s.PlaceOf(&e), true
	}
	return s.PlaceOfVersion(key, v)
}
