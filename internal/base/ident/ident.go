// Package ident defines the identifiers and scalar types that all other packages share. They are distinct types
// so that mixing them up is a compile error. The package imports nothing from this module, so any package may
// import it.
package ident

import (
	"crypto/rand"
	"encoding/hex"
	"strconv"
	"time"
)

// Position is a point in the keyspace [0, 2^64): xxh3_64 of a key.
type Position uint64

// RangeID identifies a range. IDs are never reused within a catalog. Zero means no range.
type RangeID uint64

func (r RangeID) String() string { return "r" + strconv.FormatUint(uint64(r), 10) }

// SegmentID identifies a segment. IDs are never reused. Zero means no segment.
type SegmentID uint64

func (s SegmentID) String() string { return "s" + strconv.FormatUint(uint64(s), 10) }

// Epoch is a range's fencing token. It increases each time leadership of the range is granted, and is zero
// before the first grant.
type Epoch uint64

// Offset is the index of a record in its range. Offsets start at 0 and have no gaps.
type Offset uint64

// Incarnation is a random 128-bit ID that identifies a store, or a topic from its creation to its deletion.
type Incarnation [16]byte

// NewIncarnation returns a new random ID.
func NewIncarnation() Incarnation {
	var i Incarnation
	// crypto/rand.Read never fails: it crashes the program instead.
	_, _ = rand.Read(i[:])
	return i
}

// IsZero reports whether i is unset.
func (i Incarnation) IsZero() bool { return i == Incarnation{} }

func (i Incarnation) String() string { return hex.EncodeToString(i[:]) }

// StoreID identifies a store, which is one node's data directory. It is generated when the store is created and
// never reused.
type StoreID = Incarnation

// TopicID identifies a topic from its creation to its deletion. A topic that is deleted and recreated under the
// same name gets a new ID.
type TopicID = Incarnation

// Timestamp is a time in microseconds since the Unix epoch, as stored in batches and catalog commands. Zero
// means unset.
type Timestamp int64

// TimestampOf converts t, truncating to microseconds. The zero time.Time converts to 0.
func TimestampOf(t time.Time) Timestamp {
	if t.IsZero() {
		return 0
	}
	return Timestamp(t.UnixMicro())
}

// Sub returns the duration t-u.
func (t Timestamp) Sub(u Timestamp) time.Duration { return time.Duration(t-u) * time.Microsecond }

// Add returns the time d after t, in whole microseconds.
func (t Timestamp) Add(d time.Duration) Timestamp { return t + Timestamp(d.Microseconds()) }

// Time converts t to a time.Time in UTC. A zero Timestamp converts to the zero time.Time.
func (t Timestamp) Time() time.Time {
	if t == 0 {
		return time.Time{}
	}
	return time.UnixMicro(int64(t)).UTC()
}
