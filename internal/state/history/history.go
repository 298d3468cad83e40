// Package history indexes logs that keep every record of each key, as in event sourcing. It does no I/O.
//
// A State tracks the newest record of each key, for conditional appends. A Map tracks approximately where in a
// segment each key occurs, so that one key's history can be read without scanning the rest. It takes about two
// bytes per record, and records need no back pointers. Both can be rebuilt by replaying the log.
package history

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// State tracks the newest record of each key in a range. The embedded Index tracks appends, commits, splits and
// merges.
type State struct{ *keyindex.Index }

// New returns the empty state of a range.
func New(id ident.RangeID, keyRange keyspace.KeyRange) State {
	return State{keyindex.New(id, keyRange, semantics{})}
}

// semantics implements keyindex.Semantics for logs: every record becomes the newest record of its key.
type semantics struct{}

func (semantics) Accepts(batch.RecordKind) bool { return true }

func (semantics) Replaces(*batch.View) bool { return true }

func (semantics) Next(_, next *keyindex.Entry, _ *batch.View) keyindex.Entry { return *next }

// Condition is a precondition of an append. Exactly one field must be set.
type Condition struct {
	// Absent requires that the log has no record of the key.
	Absent bool
	// Version requires that the key's newest record has this version.
	Version keyindex.Version
}

// Evaluate checks the precondition of an append, and returns the key's current version, or zero if it has none.
// The callback reports whether a record is still retained.
//
// The result can depend on uncommitted appends (K7), which may still be lost. A rejection must therefore not be
// sent until everything appended so far is committed (I13).
func (s State) Evaluate(key []byte, c Condition, kept func(keyindex.Place) bool) (current keyindex.Version, holds bool) {
	e := s.Latest(key)
	if e.Version != (keyindex.Version{}) && kept(s.PlaceOf(&e)) {
		current = e.Version
	}
	if c.Absent {
		return current, current == keyindex.Version{}
	}
	return current, current == c.Version
}
