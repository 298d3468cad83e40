package cache

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// CopyLive copies the values that are still current from a batch that is being compacted into the output batch
// b; see keyindex.Index.CopyLive. A copy keeps the version, timestamps and expiry of its original (K2). Deleted
// and expired keys are not copied (K3).
func (s State) CopyLive(from *keyindex.Source, b *batch.Builder, budget int) (more bool, err error) {
	return s.Index.CopyLive(from, b, budget, func(e *keyindex.Entry, v *batch.View) error {
		v.Original = batch.Original{Epoch: e.Version.Epoch, Offset: e.Version.Offset, AppendTime: v.AppendTime}
		return b.AddView(v)
	})
}

// Child returns the state of a child range that covers part of this range's keys; see keyindex.Index.Child.
func (s State) Child(id ident.RangeID, keyRange keyspace.KeyRange) (State, error) {
	x, err := s.Index.Child(id, keyRange)
	return State{x}, err
}
