// Package history indexes logs that keep every record of each key, as in event sourcing. It does no I/O.
//
// A State tracks the newest record of each key, for conditional appends. Its index is also a valid cache.State, through
// which the log serves puts, deletes and gets. Unlike a cache, the log keeps the entries of deleted and expired keys
// until their records are trimmed, because a conditional append depends on them.
//
// A Map tracks approximately where in a segment each key occurs, so that one key's history can be read without scanning
// the rest. It takes about two bytes per record, and records need no back pointers. Both can be rebuilt by replaying the
// log.
package history

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/cache"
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
type semantics struct{ cache.Semantics }

func (semantics) Accepts(batch.RecordKind) bool { return true }

// Condition is a precondition of an append. Exactly one field must be set. It is about the key's records and not its
// value, so a tombstone or an expired record counts like any other. A writer that has read an empty history therefore
// notices if the key was created and deleted in the meantime.
type Condition struct {
	// Absent requires that the log has no record of the key.
	Absent bool
	// Version requires that the key's newest record has this version.
	Version keyindex.Version
}

// Evaluate checks the precondition of an append, and returns the version of the key's newest record, or zero if it has
// none.
//
// The result can depend on uncommitted appends (K7), which may still be lost. A rejection must therefore not be
// sent until everything appended so far is committed (I13).
func (s State) Evaluate(key []byte, c Condition) (current keyindex.Version, holds bool) {
	current = s.Latest(key).Version
	if c.Absent {
		return current, current == keyindex.Version{}
	}
	return current, current == c.Version
}
