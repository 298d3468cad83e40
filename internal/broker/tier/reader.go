package tier

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/segobject"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// sourceOf describes an object of a sealed segment.
func sourceOf(topic ident.TopicID, in ident.RangeID, g *catalog.SealedSegment, o *catalog.Object) source {
	end, users, digest := g.ObjectEnd(o)
	return source{Object: *o, segment: segobject.Segment{
		Topic: topic, Range: in, ID: g.ID,
		From: segobject.Point{Offset: g.Base, UserBefore: g.UserBefore, Chain: g.Chain},
		To:   segobject.Point{Offset: end, UserBefore: g.UserBefore + users, Chain: digest},
	}}
}

// Object implements logreader.Bucket.
func (t *Tier) Object(topic ident.TopicID, in ident.RangeID, segments []catalog.SealedSegment) logreader.Object {
	g := &segments[0]
	r := &objectReader{t: t, source: sourceOf(topic, in, g, g.Object), sealed: g, following: []source{}}
	for i := 1; i < len(segments) && i <= maxAheadObjects && segments[i].Released(); i++ {
		r.following = append(r.following, sourceOf(topic, in, &segments[i], segments[i].Object))
	}
	return r
}

// objectReader reads one segment from the bucket, through the cache.
type objectReader struct {
	t *Tier
	source
	sealed    *catalog.SealedSegment
	following []source
	brief     bool
}

// Briefly implements logreader.Object.
func (r *objectReader) Briefly() logreader.Object {
	brief := *r
	brief.brief = true
	return &brief
}

// Ready implements logreader.Object.
func (r *objectReader) Ready(at ident.Offset) bool { return r.t.cache.ready(r.source, at, r.following) }

// Read implements logreader.Replica. It returns batches of one block.
func (r *objectReader) Read(from ident.Offset, limit storage.Limit) (storage.Batches, error) {
	if from >= r.segment.To.Offset && from < r.sealed.End {
		return storage.Batches{}, storage.ErrOutOfRange // the lost tail, which the caller finds in the current catalog
	}
	following := r.following
	if limit.Records == 1 {
		following = nil // a lookup of one record
	}
	list, err := r.batchesFrom(from, following)
	n, bytes := 0, 0
	for n < len(list) && (n == 0 || bytes+len(list[n]) <= limit.Bytes) {
		end := headerOf(list[n]).End()
		if n, bytes = n+1, bytes+len(list[n]); end >= from+ident.Offset(limit.Records) {
			break
		}
	}
	return storage.Batches{List: list[:n:n]}, err
}

// batchesFrom returns the batch that contains an offset and the rest of its block, or nothing at the end of the
// segment.
func (r *objectReader) batchesFrom(at ident.Offset, following []source) ([][]byte, error) {
	if at >= r.segment.To.Offset {
		return nil, nil
	}
	o, err := r.t.cache.open(r.source, r.brief)
	if err != nil {
		return nil, r.explain(err)
	}
	list, err := r.t.cache.block(o, o.index.Find(at), following, r.brief)
	if err != nil {
		return nil, r.explain(err)
	}
	return list[sort.Search(len(list), func(i int) bool { return headerOf(list[i]).End() > at }):], nil
}

// headerOf returns the header of a batch that has been verified.
func headerOf(raw []byte) *batch.Header {
	h, _ := batch.ParseHeader(raw)
	return &h
}

// SeekTime implements logreader.Replica.
func (r *objectReader) SeekTime(t ident.Timestamp, _ ident.Offset) (ident.Offset, error) {
	o, err := r.t.cache.open(r.source, r.brief)
	if err != nil {
		return 0, r.explain(err)
	}
	i := o.index.FindTime(t)
	if i == o.index.Len() {
		return r.segment.To.Offset, nil
	}
	list, err := r.t.cache.block(o, i, nil, r.brief)
	if err != nil {
		return 0, r.explain(err)
	}
	return headerOf(list[sort.Search(len(list), func(i int) bool { return headerOf(list[i]).AppendTime >= t })]).Base, nil
}

// UserBefore implements logreader.Replica.
func (r *objectReader) UserBefore(at ident.Offset) (uint64, error) {
	if at >= r.sealed.End {
		return r.sealed.UserBefore + r.sealed.Users, nil
	}
	return r.t.users.get(position{r.ObjectID, at}, func() (uint64, error) {
		list, err := r.batchesFrom(at, nil)
		if len(list) == 0 {
			return r.segment.To.UserBefore, err
		}
		return uint64(at) - headerOf(list[0]).Hidden(at), nil
	})
}

// NextUserRecord implements logreader.Object.
func (r *objectReader) NextUserRecord(from ident.Offset) (logreader.TimedOffset, error) {
	return r.t.nextRecords.get(position{r.ObjectID, from}, func() (logreader.TimedOffset, error) {
		for at := from; ; {
			list, err := r.batchesFrom(at, nil)
			if len(list) == 0 {
				return logreader.TimedOffset{Offset: at}, err
			}
			for _, raw := range list {
				h := headerOf(raw)
				if h.Kind == batch.Data && !h.Empty() {
					return logreader.TimedOffset{Offset: at, Time: h.AppendTime}, nil
				}
				at = h.End()
			}
		}
	})
}

// explain converts the error of a bucket read into the status error for the client. It reports the object as damaged
// only if the cluster's own bucket responded that the object is missing, or if the contents failed verification.
func (r *objectReader) explain(err error) error {
	id, url := r.segment.ID, r.t.cfg.Bucket.String()+"/"+r.Key()
	missing := errors.Is(err, objstore.ErrNotFound)
	switch location := r.t.record().Location; {
	case missing && location != r.t.cfg.Bucket.String():
		return status.NewReason(status.ReasonBucketUnavailable, "segment %v is stored in %s, but this node is configured with the bucket %s",
			id, location, r.t.cfg.Bucket)
	case missing:
		ctx, cancel := context.WithTimeout(r.t.cfg.Context, readTimeout)
		defer cancel()
		if err := r.t.ConfirmBucket(ctx); err != nil {
			return status.NewReason(status.ReasonBucketUnavailable, "cannot read segment %v from the bucket: %v", id, err)
		}
		if err := r.confirmListed(ctx); err != nil {
			return err
		}
		return r.reportDamage(fmt.Sprintf("segment %v: object %s is missing", id, url))
	case errors.Is(err, segobject.ErrCorrupt):
		return r.reportDamage(fmt.Sprintf("segment %v: %s: %v", id, url, err))
	case errors.Is(err, segobject.ErrVersion):
		return status.New(status.DataNewer, "segment %v: %s: %v", id, url, err)
	}
	return status.NewReason(status.ReasonBucketUnavailable, "cannot read segment %v from the bucket: %v", id, err)
}

// confirmListed returns unavailable unless the current catalog still has the segment. Another node may delete the object of a
// replaced or trimmed segment before this node learns of that change.
func (r *objectReader) confirmListed(ctx context.Context) error {
	if info := r.t.lookup(r.segment.Topic); info != nil {
		if err := r.t.control.BarrierOf(ctx, info.Name); err != nil {
			return status.New(status.Unavailable, "cannot check whether segment %v still exists: %v", r.segment.ID, err)
		}
	}
	if info := r.t.lookup(r.segment.Topic); info != nil {
		if cr, ok := info.Range(r.segment.Range); ok && cr.Segment(r.segment.ID) != nil {
			return nil
		}
	}
	return status.New(status.Unavailable, "segment %v was replaced or deleted during the read", r.segment.ID)
}

// position is an offset in an object.
type position struct {
	object catalog.ObjectID
	offset ident.Offset
}

// maxMemoized limits the entries of a memo.
const maxMemoized = 10_000

// memo caches values that are computed for an offset in an object. Without it, measuring the lag of an idle reader
// would fetch a block at every metrics scrape. The zero value is ready to use.
type memo[V any] struct {
	mu     sync.Mutex
	values map[position]V
}

// get returns the cached value for p, or else calls compute and caches the result. A full memo is cleared first.
func (m *memo[V]) get(p position, compute func() (V, error)) (V, error) {
	m.mu.Lock()
	v, ok := m.values[p]
	m.mu.Unlock()
	if ok {
		return v, nil
	}
	v, err := compute()
	if err != nil {
		return v, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.values == nil || len(m.values) >= maxMemoized {
		m.values = map[position]V{}
	}
	m.values[p] = v
	return v, nil
}
