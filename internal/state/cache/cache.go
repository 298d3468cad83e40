// Package cache interprets the log of a range as a key-value cache: each key has its newest value until that
// expires. The package does no I/O. Values stay in the log, and lookups return their location.
//
// The leader drives a State as follows, under the range lock:
//
//   - Initialize: derive it from the parents with Child or keyindex.Merge, or call New and
//     replay the retained log with BeginExtent for each segment and Replay for each batch.
//     Call BeginExtent again whenever a segment is opened.
//   - Write: Evaluate the condition at some time, append the record with that time to the log
//     and to the State, and respond once it is committed. Control batches are appended too.
//   - Replicate: call Commit when the commit offset advances, and Discard on truncation.
//   - Read: call Get, At or Scan, and read the record at the returned location.
//   - Compact: call Sweep. While Oldest returns an extent and Usage shows enough garbage, call
//     CopyLive for each of its batches. Append EmptiedRecord. Delete a segment once Trimmable
//     returns it in every descendant of its range, and then call Trim on all of them.
//
// Expiry is measured by the log clock, the highest append time in the log. A result with Tick set depends on an
// expiry that the log clock has not reached. The leader must then commit a control batch with the current time
// and repeat the operation. Otherwise a later leader with a slower clock could bring an expired value back (K6,
// I20).
package cache

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// State is the cache view of a range. The embedded Index tracks appends, commits, compaction, splits and
// merges.
type State struct{ *keyindex.Index }

// New returns the empty state of a range.
func New(id ident.RangeID, keyRange keyspace.KeyRange) State {
	return State{keyindex.New(id, keyRange, evicting{})}
}

// Semantics implements keyindex.Semantics for caches.
type Semantics struct{}

// Accepts reports whether the record is a value or a tombstone.
func (Semantics) Accepts(k batch.RecordKind) bool { return k == batch.Value || k == batch.Tombstone }

// Replaces reports whether a record always supersedes the key's current value. That is true except for copies
// made by compaction, whose version may be older than the key's current one. A key's version must never
// decrease (K1).
func (Semantics) Replaces(v *batch.View) bool { return v.Original.Epoch == 0 }

// Next returns a key's index entry after a record is applied, keeping whichever has the higher version. A copy
// made by compaction has the version of its original, so it only changes the entry's location.
func (Semantics) Next(before, next *keyindex.Entry, v *batch.View) keyindex.Entry {
	if next.Version.Compare(before.Version) < 0 {
		return *before
	}
	next.Expiry, next.Number = v.Expiry, int64(ShortOf(v.Value))
	if v.Kind != batch.Value {
		next.Size = 0
	}
	return *next
}

// evicting adds to Semantics that an evicted key leaves the index at once.
type evicting struct{ Semantics }

func (s evicting) Next(before, next *keyindex.Entry, v *batch.View) keyindex.Entry {
	if keyindex.IsEviction(v) {
		return keyindex.Entry{}
	}
	return s.Semantics.Next(before, next, v)
}

// Item describes the value of a key.
type Item struct {
	Version keyindex.Version
	// Place is the current location of the record.
	Place keyindex.Place
	// Expiry is zero if the value does not expire.
	Expiry ident.Timestamp
	Short  Short
}

func (s State) item(e *keyindex.Entry) Item {
	return Item{e.Version, s.PlaceOf(e), e.Expiry, Short(e.Number)}
}

// GetResult is the result of Get.
type GetResult struct {
	Item  Item
	Found bool
	// Tick is set if the value has expired by the caller's clock, but the newest append time in the log is
	// still before the expiry. The caller must commit a control batch with the current time and retry, so that
	// all replicas agree that the value has expired.
	Tick bool
}

// Get looks up a key in the committed log. If the value has expired by the given current time, but the log has
// no append that late yet, the result has Tick set. A stale read, which cannot append, should treat such a
// value as not found.
func (s State) Get(key []byte, now ident.Timestamp) GetResult {
	e := s.Index.Get(key)
	if !e.Live(s.Clock()) {
		return GetResult{}
	}
	return GetResult{Item: s.item(&e), Found: true, Tick: e.Expired(now)}
}

// At returns the location of one version of a key. It finds the newest version even if that was moved or has
// expired, and an older version only at its original location. The caller must check the key of the record
// there, because a version supplied by a client may belong to another key.
func (s State) At(key []byte, v keyindex.Version) (keyindex.Place, bool) {
	if e := s.Index.Get(key); e.Version == v && e.Size > 0 {
		return s.PlaceOf(&e), true
	}
	return s.PlaceOfVersion(key, v)
}
