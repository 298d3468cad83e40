package cache

import (
	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// CopyLive adds copies of the source's live values to b; see keytable.Index.CopyLive. A copy keeps the version,
// timestamps and expiry of its original (K2). Deleted and expired keys are not copied (K3).
func (s State) CopyLive(from *keytable.Source, b *batch.Builder, budget int) (more bool, err error) {
	return s.Index.CopyLive(from, b, budget, func(e *keytable.Entry, v *batch.View) error {
		v.Original = batch.Original{Epoch: e.Version.Epoch, Offset: e.Version.Offset, AppendTime: v.AppendTime}
		return b.AddView(v)
	})
}

// Child returns the state of a child range that covers part of this range's keys; see keytable.Index.Child.
func (s State) Child(id ident.RangeID, keyRange keyspace.KeyRange) (State, error) {
	x, err := s.Index.Child(id, keyRange)
	return State{x}, err
}
