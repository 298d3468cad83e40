// Package keytable is the index of a range whose log is read by key: for each key
// the version of its newest record and where that stands, not its value. It is
// what caches and counters have in common, and it is pure.
//
// An Index is a replay over the committed log of its range and of those that the
// range continues. What is appended and not yet committed is kept beside it:
// conditions and adds see it, gets do not (K7), and Discard takes back what left
// the log. A range begins as its parents' Index, cut to its key range, or as the replay
// of their logs, or as a snapshot: the three are equal.
//
// What always holds: no change of a key has a lower version than the one before
// it; an extent of the log that Free names has nothing that a replay of what is
// left would miss; nothing depends on a clock but the one of the log.
package keytable

import (
	"cmp"
	"errors"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
)

// ErrLog is wrapped by errors about a log that is not given batch by batch, each
// once and in order.
var ErrLog = errors.New("the log is not read in its order")

// Version names one record of a key for ever. Versions of a key grow with each
// change, also along the lineage of ranges: the first epoch of a child exceeds
// those of its parents (K1).
type Version struct {
	Epoch  ident.Epoch
	Offset ident.Offset
}

// Compare orders versions.
func (v Version) Compare(w Version) int {
	return cmp.Or(cmp.Compare(v.Epoch, w.Epoch), cmp.Compare(v.Offset, w.Offset))
}

// VersionOf is the version of a record of the batch with the header h: its
// place, or that of its original if it is a copy (K2).
func VersionOf(h *batch.Header, v *batch.View) Version {
	if v.Original.Epoch != 0 {
		return Version{v.Original.Epoch, v.Original.Offset}
	}
	return Version{h.Epoch, v.Offset}
}

// Place is where a record can be read.
type Place struct {
	Range  ident.RangeID
	Offset ident.Offset
}

// before orders places along the lineage: ranges are numbered behind those that
// they continue.
func (p Place) before(q Place) bool {
	return p.Range < q.Range || p.Range == q.Range && p.Offset < q.Offset
}

// Entry is what is known of a key, in 48 bytes.
type Entry struct {
	// Version is that of the newest record.
	Version Version
	// Number is the sum of a counter, or a short value of a cache.
	Number int64
	// Expiry is from when on the entry means nothing, as the log counts time; zero is never.
	Expiry ident.Timestamp
	// extent and behind are where the record stands: behind so many others in an
	// extent of the log.
	extent, behind uint32
	// Size is about what the record takes in the log, and 0 if the key is
	// deleted.
	Size uint32
	// keyEnd is where the key ends among those of its leaf.
	keyEnd uint32
}

// StayAt leaves the place as it was before: what a counter needs of the log
// begins with its first delta behind a checkpoint.
func (e *Entry) StayAt(before *Entry) { e.extent, e.behind = before.extent, before.behind }

// Reading says what records mean to an index.
type Reading interface {
	// Takes says whether records of a kind change their keys.
	Takes(batch.RecordKind) bool
	// Replaces says that Next need not know what the key of v had before.
	Replaces(v *batch.View) bool
	// Next gives the entry of a key after the record v. The entry next has the
	// version, the place and the size of the record; before is zero if the key
	// is new.
	Next(before, next *Entry, v *batch.View) Entry
}
