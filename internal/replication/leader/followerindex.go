package leader

import (
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Follower maintains a range's key index from the local replica while another store leads. The index serves
// stale reads, and lets this store take over without replaying the whole log.
type Follower struct {
	keys *KeyIndex
	// These fields hold the segment and the offset up to which the log has been replayed.
	in ident.SegmentID
	at ident.Offset
	// completeAt is the topic's catalog entry from the last time that the follower's key index was known to
	// contain every live key.
	completeAt *catalog.Topic
	// tidiedAt is the topic's catalog entry at the last call of Tidy.
	tidiedAt *catalog.Topic
}

// errTrimmed means that the next records to replay have been trimmed.
var errTrimmed = errors.New("records were trimmed from the log before the follower added them to its key index")

// Drop discards the index. Call it when this store no longer replicates the range.
func (f *Follower) Drop() { f.keys = nil }

// DropIfErased discards the index if segments have been replaced since it was built.
func (f *Follower) DropIfErased(t *catalog.Topic, id ident.RangeID) {
	if f.keys != nil && erasureMarkOf(t, id).replacement > f.keys.erasures.replacement {
		f.keys = nil
	}
}

// Known reports whether the follower has an index.
func (f *Follower) Known() bool { return f.keys != nil }

// Memory returns the approximate size of the index in bytes.
func (f *Follower) Memory() int64 {
	if f.keys == nil {
		return 0
	}
	return f.keys.Memory()
}

// Behind reports whether the follower's key index has yet to replay the open segment up to the given offset.
func (f *Follower) Behind(cr *catalog.Range, end ident.Offset) bool {
	return f.keys == nil || f.in != cr.Open.ID || f.at < end
}

// Follow replays new records up to the given offset of the open segment. After an error, the next call resumes
// at the same point, or rebuilds the index if it cannot.
func (f *Follower) Follow(x *Recovery, end ident.Offset, maps SegmentMaps) (err error) {
	cr := x.Range
	if f.DropIfErased(x.Topic, cr.ID); f.keys == nil {
		if f.keys, err = x.Keys(maps); err != nil {
			return err
		}
		f.in, f.at, f.completeAt, f.tidiedAt = 0, 0, nil, nil
		if n := len(cr.Segments); n > 0 {
			f.in, f.at = cr.Open.ID-1, cr.Segments[n-1].End
		}
	}
	for _, g := range cr.All() {
		if g.ID < f.in || cr.Replaced(g.Base) {
			continue
		}
		to := end
		if g.ID != cr.Open.ID {
			to = x.Log.End(cr, &g)
		}
		err := f.read(x, &g, to)
		if errors.Is(err, errTrimmed) || errors.Is(err, keyindex.ErrLog) {
			f.keys = nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// read replays segment g from the index's current position up to the given offset.
func (f *Follower) read(x *Recovery, g *catalog.OpenSegment, to ident.Offset) error {
	cr := x.Range
	if g.ID > f.in {
		if g.Base > f.at && f.in != 0 {
			return errTrimmed // the records in between were trimmed before they were replayed
		}
		if err := f.keys.BeginExtent(keyindex.Extent{Range: cr.ID, KeyRange: cr.KeyRange, Epoch: g.Epoch, Base: g.Base}); err != nil {
			return err
		}
		f.in, f.at = g.ID, g.Base
	}
	for list, err := range x.Log.Read(cr, g, f.at, to) {
		for i := 0; err == nil && i < len(list); i++ {
			if err = f.keys.Read(list[i]); err == nil {
				f.at = f.keys.End()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Keys returns the index for stale reads, or nil if it has never contained all live keys.
//
// Compaction copies the live records of old segments to the end of the log and then trims those segments. A
// follower may learn of the trim before it has replayed the copies, and applying the trim would then make live
// keys disappear. In that case Keys returns the index without the trim, which is outdated but consistent.
func (f *Follower) Keys(t *catalog.Topic, id ident.RangeID) *KeyIndex {
	if f.completeAt == t {
		return f.keys
	}
	if cr, ok := t.Range(id); !ok || !f.keys.hasAll(t, cr) {
		if f.completeAt == nil {
			return nil
		}
		return f.keys
	}
	f.keys.Forget(t)
	f.completeAt = t
	return f.keys
}

// Promote returns the key index for a new leader and resets the follower. If possible it brings the follower's
// index up to date, and returns reused as true. Otherwise it replays the whole log.
func (f *Follower) Promote(x *Recovery, maps SegmentMaps) (keys *KeyIndex, reused bool, err error) {
	cr := x.Range
	if f.DropIfErased(x.Topic, cr.ID); cr.Open == nil {
		f.keys = nil
	}
	if f.keys != nil {
		if err := f.Follow(x, cr.Open.Base, maps); err != nil && f.keys != nil {
			return nil, false, err // the caller retries, and the replay resumes from here
		}
	}
	known := f.keys
	f.keys = nil
	if known != nil && known.hasAll(x.Topic, cr) {
		known.Forget(x.Topic)
		return known, true, nil
	}
	keys, err = x.Keys(maps)
	return keys, false, err
}
