package leader

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/history"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// KeyIndex is the in-memory index of a range's keys. The fields Cache, Counter and Log are views of the embedded Index.
// A counter has only Counter, and a cache only Cache. A log has both Cache and Log: it serves key operations as a cache
// does, and differs only in keeping its dead keys.
type KeyIndex struct {
	*keyindex.Index
	Cache   cache.State
	Counter counter.State
	Log     history.State
	reader  batch.Reader
	scratch draft
	purges  purgeSchedule
	// evictedUntil is the offset after the last tombstone of an eviction.
	evictedUntil ident.Offset
	// claims lists the keys that are reserved for the retries of failed atomic groups.
	claims keyClaims
	// open is the segment that is currently being appended to.
	open ident.SegmentID
	// trimmedAs is the catalog entry whose trims RetainedKeys has last applied.
	trimmedAs *catalog.Topic
	erasures  erasureMark
}

// NewKeyIndex returns an empty index for a range, or nil if the topic is not read by key.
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
		return &KeyIndex{Index: l.Index, Cache: cache.State(l), Log: l, erasures: erasureMarkOf(t, id)}
	}
	return nil
}

// withIndex returns a KeyIndex of the same type as x, backed by i.
func (x *KeyIndex) withIndex(i *keyindex.Index) *KeyIndex {
	switch {
	case x.Log.Index != nil:
		return &KeyIndex{Index: i, Cache: cache.State{Index: i}, Log: history.State{Index: i}, erasures: x.erasures}
	case x.Counter.Index != nil:
		return &KeyIndex{Index: i, Counter: counter.State{Index: i}}
	}
	return &KeyIndex{Index: i, Cache: cache.State{Index: i}}
}

// Forget drops trimmed records from the index.
func (x *KeyIndex) Forget(t *catalog.Topic) {
	for _, e := range x.Extents() {
		in, ok := t.Range(e.Range)
		if !ok || e.End <= in.Start {
			x.Trim(e.Range, e.End)
		}
		// Trim spares the newest segment, which is a trimmed one if a follower has not reached the open segment yet.
		if ok && e.Base < in.First().Offset {
			x.RaiseFloor(e.Range, in.First().Offset)
		}
	}
}

// RetainedKeys is like Keys, for a lookup. It first applies the latest trims to the index of a log, whose trimmed keys
// must be absent as soon as the trim is confirmed.
func (r *Leader) RetainedKeys() *KeyIndex {
	if x := r.keys; x != nil && x.Log.Index != nil {
		if t := r.cfg.Env.Topic(); t != x.trimmedAs {
			x.Forget(t)
			x.trimmedAs = t
		}
	}
	return r.keys
}

// append updates the key index with a batch that was just appended to the log and is not committed yet.
func (x *KeyIndex) append(maps SegmentMaps, b []byte) error {
	defer x.releaseBatch(b)
	if err := x.reader.Reset(b); err != nil {
		return err
	}
	if err := x.Append(&x.reader); err != nil || x.Log.Index == nil || maps == nil {
		return err
	}
	return maps.Append(x.open, b)
}

// maxRetainedBatch is the size of the largest batch that the index may keep referring to.
const maxRetainedBatch = 16 << 10

// releaseBatch drops the reader's references to a large batch, which no memory budget accounts for. The buffer of a
// compressed batch is reused, and freed once the range is idle.
func (x *KeyIndex) releaseBatch(b []byte) {
	if len(b) > maxRetainedBatch && x.reader.Header().Compression == batch.None {
		x.reader = batch.Reader{}
	}
}

// needsMemory reports whether a write of a key adds a lasting entry to the index. A tombstone does so only in a log,
// since caches and counters purge it.
func (x *KeyIndex) needsMemory(key []byte, tombstone bool) bool {
	return (!tombstone || x.Log.Index != nil) && x.Latest(key).Version == keyindex.Version{}
}

// addsKey reports whether a batch has a record that needs memory in the index.
func (x *KeyIndex) addsKey(b []byte) bool {
	var r batch.Reader
	if r.Reset(b) != nil {
		return true
	}
	for r.Next() {
		v := r.Record()
		if v.Key != nil && x.needsMemory(v.Key, v.Kind == batch.Tombstone) {
			return true
		}
	}
	return false
}

// truncateMaps makes the per-segment index from keys to record offsets forget the open segment's records at and
// after the given offset.
func (x *KeyIndex) truncateMaps(maps SegmentMaps, from ident.Offset) {
	if maps != nil && x.Log.Index != nil {
		maps.Cut(x.open, from)
	}
}

// Read updates the key index with a committed batch from the log.
func (x *KeyIndex) Read(b []byte) error {
	defer x.releaseBatch(b)
	if err := x.reader.Reset(b); err != nil {
		return err
	}
	return x.Replay(&x.reader)
}

// rewriteLive is the copy step of compaction. It adds the records of the old batch s that are still live to the
// new batch b, until b has about the given size in bytes. It reports whether s has more records.
func (x *KeyIndex) rewriteLive(s *keyindex.Source, b *batch.Builder, budget int) (more bool, err error) {
	if x.Cache.Index != nil {
		return x.Cache.CopyLive(s, b, budget)
	}
	return x.Counter.CopyLive(s, b, budget)
}

// hasAll reports whether the key index still contains every live key after old segments have been deleted.
// Compaction first copies those segments' live records to the end of the log, so the index is complete if it
// has replayed the copies.
func (x *KeyIndex) hasAll(t *catalog.Topic, cr *catalog.Range) bool {
	if !t.Type.Compacts() || t.Settings.RetentionBytes > 0 || t.Settings.RetentionAge > 0 {
		return true
	}
	return !slices.ContainsFunc(t.Lineage(cr), func(in *catalog.Range) bool { return !x.Covers(in.ID, in.Start) })
}

// beginKeys adds the open segment to the key index's list of segments, unless it is already there.
func (r *Leader) beginKeys() error {
	open, _, _ := r.log.Committed()
	if r.keys == nil || r.keys.open == open.ID {
		return nil
	}
	r.keys.open = open.ID
	if r.keys.Log.Index != nil {
		r.keys.Forget(r.cfg.Env.Topic())
		if r.cfg.Maps != nil {
			r.cfg.Maps.Begin(open.ID, open.Base)
		}
	}
	return r.keys.BeginExtent(keyindex.Extent{Range: r.cfg.Range, KeyRange: r.cfg.KeyRange, Epoch: open.Epoch, Base: open.Base})
}
