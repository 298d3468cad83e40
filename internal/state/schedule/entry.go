// Package schedule keeps the waiting jobs of a queue on disk, sorted by the time at which they are due.
//
// A schedule is a set of runs. A run is immutable and consists of pages, which the caller stores under unique keys. The
// [Manifest] lists the runs, each with a cursor before the first entry that has not been taken. It is small, and the
// queue stores it as part of its own state. One compare-and-set therefore moves a job between the queue's memory and
// the schedule, and no page ever needs a conditional write.
//
// A run has its entries in up to three orders: by due time, with their payloads; by place in the log, to find a job by
// its ID; and by key, for the entries that hold back later records of an ordered queue. Runs are merged by size, as in
// a tiered LSM tree, so their number grows with the logarithm of the schedule's size until they reach maxRunBytes.
//
// # Rules for the caller
//
//   - Write all pages of a run before storing a manifest that names it.
//   - Delete a page only after storing a manifest that does not [Manifest.Needs] it.
//   - Apply each [Edit] before starting the operation that yields the next. Only [Manifest.With] may come between.
//
// The package is deterministic and does no I/O of its own: it reads from a [Source] and writes to a [Sink]. FORMAT.md
// describes the encodings.
package schedule

import (
	"cmp"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Position is the sort key of an entry. No two entries of a schedule have the same one.
type Position struct {
	Due ident.Timestamp
	// Seq orders the entries that are due at the same time, and those that hold the same key.
	Seq uint64
}

// Compare returns -1, 0 or 1 if p is before, equal to or after q.
func (p Position) Compare(q Position) int {
	if p.Due != q.Due {
		return cmp.Compare(p.Due, q.Due)
	}
	return cmp.Compare(p.Seq, q.Seq)
}

func (p Position) before(q Position) bool { return p.Compare(q) < 0 }

// Kind is the reason why a job waits.
type Kind uint8

const (
	// Delayed is a job that has not used an attempt.
	Delayed Kind = iota
	// Retrying is a job that waits for its next attempt.
	Retrying
	// Blocked is a job behind an earlier one with the same key. Its due time is when to check that key again.
	Blocked

	kinds
)

// Counts holds a number of entries for each Kind.
type Counts [kinds]uint64

// Total returns the sum over all kinds.
func (c Counts) Total() uint64 { return c[Delayed] + c[Retrying] + c[Blocked] }

func (c Counts) plus(d Counts) Counts {
	for k := range c {
		c[k] += d[k]
	}
	return c
}

func (c Counts) minus(d Counts) Counts {
	for k := range c {
		c[k] -= min(c[k], d[k])
	}
	return c
}

// Entry is a waiting job.
type Entry struct {
	Position
	Place keyindex.Place
	// Key is the hash of the record's key.
	Key      uint64
	Attempts uint32
	// Marks belongs to the queue. The schedule only stores it.
	Marks uint32
	Kind  Kind
	// HoldsKey is true if later records with the same key must wait for this one.
	HoldsKey bool
	// Redriven is true for a former dead letter, which a trim does not remove.
	Redriven bool
	// Size is the length of the payload, or 0 if the schedule has no copy of the record. Write sets it.
	Size uint32
	// Payload is the encoded record. In an entry that was read, it is nil if the payload is too large for a page; see
	// ReadPayload.
	Payload []byte
}

// Ref names the page that has an entry's payload. The zero value names none.
type Ref struct {
	Run  RunID
	Page uint32
}

// Item is an entry that was read from a run. Its payload aliases the page and must not be modified.
type Item struct {
	Entry
	Ref Ref
}

func comparePlaces(a, b keyindex.Place) int {
	if a.Range != b.Range {
		return cmp.Compare(a.Range, b.Range)
	}
	return cmp.Compare(a.Offset, b.Offset)
}
