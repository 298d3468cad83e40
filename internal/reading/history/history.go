// Package history reads the log of a range that keeps all records of its keys, as
// event sourcing does. It is pure.
//
// A State knows the newest record of each key, by which an append may have a
// condition. A Map knows about where in a segment a key has records, so that the
// history of one is read without the rest: it takes about two bytes a record, and
// no record has to name the one before it. Neither is more than a replay of the log.
package history

import (
	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// State is the log of a range, of which the newest record of each key is known. Its
// Index has the log's side: what is appended, committed, split and merged.
type State struct{ *keytable.Index }

// New is the state of a range of which nothing has been replayed.
func New(id ident.RangeID, keyRange keyspace.KeyRange) State {
	return State{keytable.New(id, keyRange, reading{})}
}

// reading says what the records of a log mean: each is one of its key.
type reading struct{}

func (reading) Takes(batch.RecordKind) bool { return true }

func (reading) Replaces(*batch.View) bool { return true }

func (reading) Next(_, next *keytable.Entry, _ *batch.View) keytable.Entry { return *next }

// Condition is what must hold of a key for an append. One of the two is set.
type Condition struct {
	// Absent: the log has no record of the key.
	Absent bool
	// Version: the newest record of the key has it.
	Version keytable.Version
}

// Judge says whether a condition holds for what is to be appended next, and the version
// that the key has, zero if it has none. It sees all that is appended, committed or not
// (K7); a refusal is answered when the log is committed up to End at the time of the
// judgement (I13). Kept says whether retention has left the record at a place.
func (s State) Judge(key []byte, c Condition, kept func(keytable.Place) bool) (current keytable.Version, holds bool) {
	e := s.Latest(key)
	if e.Version != (keytable.Version{}) && kept(s.PlaceOf(&e)) {
		current = e.Version
	}
	if c.Absent {
		return current, current == keytable.Version{}
	}
	return current, current == c.Version
}
