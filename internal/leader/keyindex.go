package leader

import (
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/reading/cache"
	"github.com/quirelog/quire/internal/reading/counter"
	"github.com/quirelog/quire/internal/reading/history"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// KeyIndex is the log of a range read by key. One of Cache, Counter and Log has the Index as well.
type KeyIndex struct {
	*keytable.Index
	Cache   cache.State
	Counter counter.State
	Log     history.State
	reader  batch.Reader
	delta   deltaMemory
	// open is the segment that has begun last.
	open ident.SegmentID
}

// NewKeyIndex is that of a range of which nothing was read. A topic that is not read by
// key has none.
func NewKeyIndex(t *catalog.Topic, id ident.RangeID, keyRange keyspace.KeyRange) *KeyIndex {
	switch {
	case t.Type == catalog.Cache:
		c := cache.New(id, keyRange)
		return &KeyIndex{Index: c.Index, Cache: c}
	case t.Type == catalog.Counter:
		c := counter.New(id, keyRange)
		return &KeyIndex{Index: c.Index, Counter: c}
	case t.Settings.KeyIndex:
		l := history.New(id, keyRange)
		return &KeyIndex{Index: l.Index, Log: l}
	}
	return nil
}

// over gives an index of the same kind.
func (x *KeyIndex) over(i *keytable.Index) *KeyIndex {
	switch {
	case x.Cache.Index != nil:
		return &KeyIndex{Index: i, Cache: cache.State{Index: i}}
	case x.Counter.Index != nil:
		return &KeyIndex{Index: i, Counter: counter.State{Index: i}}
	}
	return &KeyIndex{Index: i, Log: history.State{Index: i}}
}

// Forget has the index let go of what has left the log.
func (x *KeyIndex) Forget(t *catalog.Topic) {
	for _, e := range x.Extents() {
		if in, ok := t.Range(e.Range); !ok || e.End <= in.Start {
			x.Trim(e.Range, e.End)
		}
	}
}

// append takes a batch that the log was handed.
func (x *KeyIndex) append(maps SegmentMaps, b []byte) error {
	if err := x.reader.Reset(b); err != nil {
		return err
	}
	if err := x.Append(&x.reader); err != nil || x.Log.Index == nil {
		return err
	}
	x.Sweep(1) // what Forget and splits have left, little by little
	if maps == nil {
		return nil
	}
	return maps.Append(x.open, b)
}

// cut tells the maps what has left the log again.
func (x *KeyIndex) cut(maps SegmentMaps, from ident.Offset) {
	if maps != nil && x.Log.Index != nil {
		maps.Cut(x.open, from)
	}
}

// Read takes a batch of the committed log.
func (x *KeyIndex) Read(b []byte) error {
	if err := x.reader.Reset(b); err != nil {
		return err
	}
	return x.Replay(&x.reader)
}

// restate is that of the index's kind.
func (x *KeyIndex) restate(s *keytable.Source, b *batch.Builder, budget int) (more bool, err error) {
	if x.Cache.Index != nil {
		return x.Cache.Restate(s, b, budget)
	}
	return x.Counter.Restate(s, b, budget)
}

// hasAll says whether the index has all copies of what has left the log.
func (x *KeyIndex) hasAll(t *catalog.Topic, cr *catalog.Range) bool {
	if !t.Type.Compacts() || t.Settings.RetentionBytes > 0 || t.Settings.RetentionAge > 0 {
		return true
	}
	return !slices.ContainsFunc(t.Lineage(cr), func(in *catalog.Range) bool { return !x.Knows(in.ID, in.Start) })
}

// beginKeys begins the open segment in the index, if it has not begun.
func (r *Range) beginKeys() error {
	open, _, _ := r.log.Committed()
	if r.keys == nil || r.keys.open == open.ID {
		return nil
	}
	r.keys.open = open.ID
	if r.keys.Log.Index != nil {
		r.keys.Forget(r.cfg.World.Topic())
		if r.cfg.Maps != nil {
			r.cfg.Maps.Begin(open.ID, open.Base)
		}
	}
	return r.keys.Begin(keytable.Extent{Range: r.cfg.Range, KeyRange: r.cfg.KeyRange, Epoch: open.Epoch, Base: open.Base})
}
