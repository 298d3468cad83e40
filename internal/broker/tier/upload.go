package tier

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/segobject"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// verifyRequests is the number of concurrent requests with which an object is read back.
const verifyRequests = 4

// verifyBuffers pools the read buffers that verify uses.
var verifyBuffers = sync.Pool{New: func() any { return new([maxRequestBytes]byte) }}

var errNotServed = errors.New("this node is not currently serving the topic")

// runJob performs the steps of a job until it is done or a step fails.
func (t *Tier) runJob(ctx context.Context, j *job) error {
	for {
		info, e := t.lookup(j.topic), t.env()
		step := j.Next(e, info, ident.NewIncarnation())
		if step.Action == tiering.Done {
			return nil
		}
		if len(e.Bucket.Heartbeats) == 0 {
			return catalog.ErrConflict // a recovered cluster has yet to write its first heartbeat, so retry silently
		}
		err := t.confirmBucket(ctx, e.Bucket.Owner)
		if err != nil {
			return err
		}
		switch step.Action {
		case tiering.Propose:
			err = t.propose(ctx, step.Command)
		case tiering.Put, tiering.Verify:
			err = t.transfer(ctx, j, info, step)
		}
		if err != nil {
			return err
		}
	}
}

// transfer performs a Put or Verify step, and reports its result to the job.
func (t *Tier) transfer(ctx context.Context, j *job, info *catalog.Topic, step tiering.Step) (err error) {
	in, _ := info.Range(j.Range)
	g := in.Segment(j.Segment)
	s := sourceOf(info.ID, in.ID, g, &step.Object)
	pace := t.cfg.Pacer()
	if step.Overdue {
		pace = func(context.Context) {}
	}
	if step.Action == tiering.Put {
		defer t.trackUpload(s.ObjectID)()
		if !refersTo(t.lookup(j.topic), s.ObjectID) { // AwaitRetiredUploads may have missed this upload
			return catalog.ErrConflict
		}
		if s.Object, err = t.put(ctx, s, in, g, pace); err == nil {
			j.Written(s.Object)
		}
		return err
	}
	switch err = verify(ctx, t.bucket, s, pace); {
	case err == nil:
		j.Verified(s.ObjectID)
	case errors.Is(err, objstore.ErrNotFound), errors.Is(err, segobject.ErrCorrupt):
		t.bucket.damaged.Inc()
		j.Damaged(s.ObjectID)
	}
	return err
}

// put uploads a segment from any of its replicas, and returns the object with its size. The upload fails, and stores
// nothing, unless the batches match the catalog's seal, or all those before a permanently lost tail were read.
func (t *Tier) put(ctx context.Context, s source, in *catalog.Range, g *catalog.SealedSegment, pace func(context.Context)) (catalog.Object, error) {
	log := t.logs.Stream(s.segment.Topic)
	if log == nil {
		return s.Object, errNotServed
	}
	// The upload fails if the segment's end is unreadable, so read that before uploading anything.
	segment := log.Segments().Segment(in, &g.OpenSegment)
	for _, err := range segment.Windows(g.End-1, g.End) {
		if err != nil && !segment.LostAt(g.End-1, err) {
			return s.Object, fmt.Errorf("read the end of the segment: %w", err)
		}
	}
	builder := segobject.NewBuilder(s.segment)
	write := func(w io.Writer) error {
		var window []byte
		for list, err := range segment.Windows(g.Base, g.End) {
			if end := builder.End(); err != nil && segment.LostAt(end.Offset, err) {
				builder.Truncate()
				s.Lost = catalog.LostTail{Records: uint64(g.End - end.Offset), KeptUsers: end.UserBefore - g.UserBefore, KeptDigest: end.Chain}
				break
			}
			window = window[:0]
			for i := 0; err == nil && i < len(list); i++ {
				err, window = builder.Add(list[i]), append(window, list[i]...)
			}
			if err == nil {
				_, err = w.Write(window)
			}
			if err != nil {
				return err
			}
			pace(ctx)
		}
		trailer, at, err := builder.Trailer()
		if err == nil {
			s.IndexAt, s.Size = uint64(at), uint64(at)+uint64(len(trailer))
			_, err = w.Write(trailer)
		}
		return err
	}
	key := s.Key()
	r, w := io.Pipe()
	var writing sync.WaitGroup
	writing.Go(func() { _ = w.CloseWithError(write(w)) })
	err := t.bucket.Put(ctx, key, r)
	_ = r.Close() // stop the writer if the upload has failed
	writing.Wait()
	return s.Object, err
}

// verify reads a whole object from the bucket and checks every batch. It bypasses the cache, because a cached block
// does not prove that the bucket still holds it.
func verify(ctx context.Context, bucket objstore.Bucket, s source, pace func(context.Context)) error {
	trailer := make([]byte, s.Size-s.IndexAt)
	n, err := bucket.ReadAt(ctx, s.Key(), trailer, int64(s.IndexAt))
	if err != nil {
		return err
	}
	index, err := segobject.ParseTrailer(trailer[:n], s.segment, int64(s.IndexAt))
	if err != nil {
		return fmt.Errorf("verify %s: %w", s.Key(), err)
	}
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(verifyRequests)
	for next := 0; next < index.Len(); {
		from, to := next, index.Extend(next, maxRequestBytes)
		next = to
		pace(ctx)
		reading.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			buffer := verifyBuffers.Get().(*[maxRequestBytes]byte)
			defer verifyBuffers.Put(buffer)
			n, err := bucket.ReadAt(ctx, s.Key(), buffer[:index.Bytes(from, to)], index.Block(from).At)
			if err != nil {
				return err
			}
			if _, err = splitBlocks(index, from, to, buffer[:n]); err != nil {
				return fmt.Errorf("verify %s: %w", s.Key(), err)
			}
			return nil
		})
	}
	return reading.Wait()
}
