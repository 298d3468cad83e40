package cache

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Condition is a precondition of a put or delete. The zero value always holds.
type Condition struct {
	// Absent requires that the key has no value.
	Absent bool
	// Exists requires that the key has a value.
	Exists bool
	// Version, if not zero, requires that the key's value has this version.
	Version keyindex.Version
}

// Decision is the result of Evaluate.
type Decision struct {
	// Holds is set if the condition is met and the record may be appended. The record's append time must be the
	// time at which the condition was evaluated.
	Holds bool
	// Current is the key's version, or zero if it has no value. Expiry is the value's expiry, for puts that
	// keep it.
	Current keyindex.Version
	Expiry  ident.Timestamp
	// Place is the log location of the key's value, if it has one. Short is the value itself if it is small
	// enough to be stored in the index, and Size is its approximate size.
	Place keyindex.Place
	Short Short
	Size  int
	// Tick is set if the condition failed because the value has expired, but the newest append time in the log
	// is still before the expiry. The caller must append a control batch with the evaluation time and evaluate
	// again.
	Tick bool
}

// Evaluate checks the precondition of a put or delete as of the given time. The result can depend on
// uncommitted appends (K7), which may still be lost. A rejection must therefore not be sent until everything
// appended so far is committed (I13).
func (s State) Evaluate(key []byte, c Condition, at ident.Timestamp) Decision {
	at = max(at, s.AppendedClock())
	e := s.Latest(key)
	var v Decision
	if e.Live(at) {
		v.Current, v.Expiry = e.Version, e.Expiry
		v.Place, v.Short, v.Size = s.PlaceOf(&e), Short(e.Number), int(e.Size)
	}
	none := v.Current == keyindex.Version{}
	v.Holds = (!c.Absent || none) && (!c.Exists || !none) && (c.Version == keyindex.Version{} || c.Version == v.Current)
	v.Tick = !v.Holds && none && e.Live(s.AppendedClock())
	return v
}
