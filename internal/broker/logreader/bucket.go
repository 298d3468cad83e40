package logreader

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// Bucket reads the segments that are stored as objects.
type Bucket interface {
	// Object returns a reader for segments[0], whose object must be committed. The remaining elements are the range's
	// next sealed segments, which the reader may prefetch.
	Object(topic ident.TopicID, in ident.RangeID, segments []catalog.SealedSegment) Object
}

// Object is a segment's copy in the bucket. Its errors have the codes unavailable, data_corrupt or data_newer, so the
// records that an object holds are never reported as lost.
type Object interface {
	Replica
	// Ready reports whether Read would return without waiting for the bucket. If not, it starts the request.
	Ready(ident.Offset) bool
	// NextUserRecord returns the first user record at or after an offset. Its time is 0 if there is none.
	NextUserRecord(ident.Offset) (TimedOffset, error)
	// Briefly returns a reader of the same object that waits only about a second for the bucket, and not at all while the
	// bucket is known to be unresponsive.
	Briefly() Object
}

// TimedOffset is the offset and the append time of a record.
type TimedOffset struct {
	Offset ident.Offset
	Time   ident.Timestamp
}

// HasBucket reports whether the broker has a bucket.
func (h *Cache) HasBucket() bool { return h.bucket != nil }

// hasObject reports whether a segment of the range has a committed object.
func hasObject(cr *catalog.Range, id ident.SegmentID) bool {
	if cr.Open != nil && cr.Open.ID == id {
		return false
	}
	g := cr.Segment(id)
	return g != nil && g.Object.Committed()
}

// object returns the reader of a segment's object. It returns nil if the segment has no committed object, and an error
// if this broker has no bucket to read it from.
func (s *Segments) object(cr *catalog.Range, id ident.SegmentID) (Object, error) {
	i, sealed := cr.FindSegment(id)
	switch {
	case !sealed || !cr.Segments[i].Object.Committed():
		return nil, nil
	case s.cache.bucket == nil:
		return nil, status.NewReason(status.ReasonBucketUnavailable, "segment %v is stored in a bucket, but this node was started without --bucket", id)
	}
	return s.cache.bucket.Object(s.id, cr.ID, cr.Segments[i:]), nil
}

// tryObject calls f for the segment's object, after the replicas have failed with the given error. It returns that
// error if there is no object.
//
// The caller's catalog entry may predate the segment's upload, or its release, which drops the replicas. This node's
// whole catalog may be just as stale, because other nodes delete their replicas as soon as they learn of the release.
// tryObject therefore syncs the catalog before it returns an error that could be mistaken for data loss.
func (r *Segment) tryObject(f func(Replica) error, failure error) error {
	s := r.source
	if s.info().ReadByKey() || r.in.Segment(r.open.ID) == nil && s.cache.bucket == nil {
		return failure
	}
	gone := errors.Is(failure, errLost) || errors.Is(failure, storage.ErrOutOfRange)
	for synced := false; ; synced = true {
		var info *catalog.Topic
		s.host.View(func(c *catalog.Catalog) { info, _ = c.Topic(s.id) })
		if info == nil {
			return failure
		}
		if cr, ok := info.Range(r.in.ID); ok {
			if o, err := s.object(cr, r.open.ID); err != nil {
				return err
			} else if o != nil {
				return f(o)
			}
		}
		if synced || !gone || s.cache.bucket == nil && !info.Settings.Tiered() {
			return failure
		}
		ctx, cancel := context.WithTimeout(context.Background(), barrierTimeout)
		err := s.host.BarrierOf(ctx, s.name)
		if cancel(); err != nil && info.Settings.Tiered() {
			return errNoReplica(r.open.ID)
		}
	}
}

// readObject reads from a segment's object, after its only replica has failed with the given error.
func (s *Segments) readObject(cr *catalog.Range, open *catalog.OpenSegment, at ident.Offset, limit storage.Limit, failure error) (list storage.Batches, err error) {
	err = s.Segment(cr, open).tryObject(func(o Replica) (err error) {
		list, err = o.Read(at, limit)
		return err
	}, failure)
	return list, err
}

// wouldWait reports whether reading an offset would have to wait for the bucket. If so, the request is started. A read
// that already has records returns them instead of waiting.
func (s *Segments) wouldWait(cr *catalog.Range, at ident.Offset) bool {
	if cr.Open != nil && at >= cr.Open.Base {
		return false
	}
	open, ok := cr.Find(at)
	if !ok || !open.Released() {
		return false
	}
	o, err := s.object(cr, open.ID)
	return err != nil || !o.Ready(at)
}

// nextReleasedRecord returns the first user record at or after an offset, in a segment that is stored only in the
// bucket. brief selects Object.Briefly.
func (s *Segments) nextReleasedRecord(cr *catalog.Range, open *catalog.OpenSegment, from ident.Offset, brief bool) (TimedOffset, error) {
	o, err := s.object(cr, open.ID)
	if err != nil {
		return TimedOffset{}, err
	}
	if brief {
		o = o.Briefly()
	}
	return o.NextUserRecord(from)
}

// firstLocal returns the end offset of a range's last segment that is stored only in the bucket, or the range's start
// offset if there is no such segment.
func firstLocal(cr *catalog.Range) ident.Offset {
	for i := len(cr.Segments) - 1; i >= 0; i-- {
		if cr.Segments[i].Released() {
			return cr.Segments[i].End
		}
	}
	return cr.Start
}
