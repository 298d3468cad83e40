// Package cursors implements cursors, which record a reader's progress across all ranges of a topic, and the
// order in which ranges are read after splits and merges. A range is read only after its parents, which
// preserves the order of each key.
//
// A Cursor is a plain value. Readers hold it as a token: an opaque string that they store and send back.
// FORMAT.md specifies the token format. The package is pure.
package cursors

import (
	"errors"
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
)

// ErrMalformed means that a cursor or token is invalid. The wrapping error gives the reason.
var ErrMalformed = errors.New("malformed cursor")

// MaxEntries is the maximum number of entries in a cursor.
const MaxEntries = 65536

// Place is the location of a record in a topic, or of the next record to be written.
type Place struct {
	Range  ident.RangeID
	Epoch  ident.Epoch
	Offset ident.Offset
	// Hidden is the number of internal records in the range before Offset. It is computed from a batch as its
	// base offset minus the number of preceding user records. It allows a gap to be reported in user records
	// even after those have been deleted.
	Hidden uint64
}

// Users returns the number of user records before p in its range.
func (p Place) Users() uint64 { return uint64(p.Offset) - p.Hidden }

// Entry is a reader's progress in one key range: all records with those keys before the log location Place have
// been read. The key range is stored explicitly, because the catalog may no longer list the log's range by the
// time the cursor is used.
type Entry struct {
	KeyRange keyspace.KeyRange
	Place    Place
}

// Cursor is a reader's progress in a topic. It maps key ranges to log locations. The key ranges are sorted and
// cover the keyspace without overlap. Those that are assigned to other readers have a zero location; see Share.
type Cursor struct {
	Topic   ident.TopicID
	Entries []Entry
	// Gaps lists the spans of the log that compaction removed before the reader reached them. The reader may
	// still have to read the copies that compaction made of their live records.
	Gaps []Gap
}

// Check returns an error wrapping ErrMalformed if the cursor is invalid.
func (c Cursor) Check() error {
	if n := len(c.Entries); n == 0 || n > MaxEntries {
		return fmt.Errorf("%w: entry count must be between 1 and %d, got %d", ErrMalformed, MaxEntries, n)
	}
	next := ident.Position(0)
	for i := range c.Entries {
		e := &c.Entries[i]
		if e.Place.Range == 0 && (e.Place != Place{} || i > 0 && c.Entries[i-1].Place.Range == 0) {
			return fmt.Errorf("%w: entry %d has no range ID", ErrMalformed, i)
		}
		if e.KeyRange.First != next || !e.KeyRange.Valid() || i > 0 && next == 0 {
			return fmt.Errorf("%w: key ranges are not contiguous at entry %d", ErrMalformed, i)
		}
		if e.Place.Hidden > uint64(e.Place.Offset) {
			return fmt.Errorf("%w: entry %d has %d hidden records, more than its offset %d", ErrMalformed, i, e.Place.Hidden, e.Place.Offset)
		}
		next = e.KeyRange.Last + 1
	}
	if next != 0 {
		return fmt.Errorf("%w: key ranges cover the keyspace only up to %016x", ErrMalformed, uint64(next))
	}
	if len(c.Gaps) > MaxGaps {
		return fmt.Errorf("%w: gap count %d exceeds the limit of %d", ErrMalformed, len(c.Gaps), MaxGaps)
	}
	for i := range c.Gaps {
		if err := c.Gaps[i].check(); err != nil {
			return err
		}
	}
	return nil
}
