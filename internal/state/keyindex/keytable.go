// Package keyindex implements the in-memory key index shared by caches, counters and indexed logs. For each key
// it stores the version and location of the newest record, while values stay in the log. The package does no
// I/O.
//
// An Index is the result of replaying the committed log of a range and its ancestors. Uncommitted appends are
// kept separately: conditions and adds see them, gets do not (K7), and Discard rolls them back. A new range can
// derive its Index from its parents' indexes or replay their logs, with the same result.
//
// # Compaction
//
// The index counts the live bytes of each segment. To empty the oldest one, the leader appends copies of its
// live records (CopyLive), which keep their original versions. When the copies are committed, it appends a
// control record that marks the segment as emptied (EmptiedRecord). Only then may the segment be trimmed
// (Trimmable).
//
// # Invariants
//
//   - The version of a key never decreases.
//   - Deleting an extent returned by Trimmable does not change the live keys of a replay.
//   - Committed state depends only on the log clock, never on the wall clock.
package keyindex

import (
	"cmp"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// ErrLog is wrapped by the errors returned when batches or segments are skipped, repeated or out of order.
var ErrLog = errors.New("log applied to the key index out of order")

// Version permanently identifies one record of a key. A key's version increases with each change, even across
// splits and merges, because a child's first epoch is higher than its parents' epochs (K1).
type Version struct {
	Epoch  ident.Epoch
	Offset ident.Offset
}

// Compare returns -1, 0 or +1 if v is older than, equal to or newer than w.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Epoch, w.Epoch), cmp.Compare(v.Offset, w.Offset))
}

// VersionOf returns the version of record v in the batch with header h. That is its epoch and offset, or the
// original's if the record is a copy made by compaction (K2).
func VersionOf(h *batch.Header, v *batch.View) Version {
	if v.Original.Epoch != 0 {
		return Version{v.Original.Epoch, v.Original.Offset}
	}
	return Version{h.Epoch, v.Offset}
}

// Place is the location of a record.
type Place struct {
	Range  ident.RangeID
	Offset ident.Offset
}

// before reports whether p precedes q. A child range has a higher ID than its parents.
func (p Place) before(q Place) bool {
	return p.Range < q.Range || p.Range == q.Range && p.Offset < q.Offset
}

// Entry is the index entry of one key. It takes 48 bytes.
type Entry struct {
	// Version is the version of the key's newest record.
	Version Version
	// Number holds the sum of a counter, or the value of a cache key if that is short enough to be stored in
	// the index.
	Number int64
	// Expiry is the time at which the key expires, or zero for never. It takes effect after rounding up; see
	// ExpiryOf.
	Expiry ident.Timestamp
	// extent and relOffset locate the key's record. extent is the number of its segment within this index, and
	// relOffset is the record's offset from the start of that segment.
	extent, relOffset uint32
	// Size is the approximate size of the record, or 0 if the key is deleted.
	Size uint32
	// keyEnd is the offset at which this entry's key ends in the concatenated keys of its tree leaf.
	keyEnd uint32
}

// KeepPlace makes e point to the same record as the key's previous entry. A counter uses it to keep pointing to
// the oldest record that its sum depends on.
func (e *Entry) KeepPlace(before *Entry) { e.extent, e.relOffset = before.extent, before.relOffset }

// Semantics defines how records change index entries. Each topic type has an implementation.
type Semantics interface {
	// Accepts reports whether records of the given kind affect their keys.
	Accepts(batch.RecordKind) bool
	// Replaces reports whether record v determines its key's new entry regardless of the previous one, which
	// saves a lookup.
	Replaces(v *batch.View) bool
	// Next returns a key's entry after record v. It receives the previous entry, which is zero for a new key,
	// and a new entry that is prefilled with the record's version, location and size. The zero Entry removes the
	// key from the index.
	Next(before, next *Entry, v *batch.View) Entry
}
