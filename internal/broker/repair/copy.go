package repair

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
)

// errDiffers means that the other replicas' data does not match what the catalog recorded when the segment was
// sealed.
var errDiffers = errors.New("the other replicas of the segment do not have the end offset and checksum that the catalog records")

// errNotServed means that the topic has been deleted, or is too new to be served here.
var errNotServed = errors.New("this node is not currently serving the topic")

var errCopying = errors.New("the segment is already being copied")

// errPaused means that a copy's context has ended. The next attempt continues it.
var errPaused = errors.New("the copy of the segment was interrupted")

// copySegment completes the local replica of a segment from other nodes and seals it. A sealed local replica
// that is damaged or truncated is replaced, but only after the other replicas have been verified.
func (r *Repairer) copySegment(ctx context.Context, x *copyJob) error {
	g := x.seg
	if _, busy := r.copying.LoadOrStore(g.ID, true); busy {
		return errCopying
	}
	defer r.copying.Delete(g.ID)
	if r.hasWhole(g) {
		return nil
	}
	if x.log = r.cfg.Stream(x.topic.ID); x.log == nil {
		return errNotServed
	}
	seg, ok := r.cfg.Store.Segment(g.ID)
	if ok && seg.Info().Sealed {
		if err := r.verifyOthers(x); err != nil {
			return fmt.Errorf("keeping the corrupt local replica because the other replicas are incomplete: %w", err)
		}
		r.cfg.Forget(g.ID)
		if err := r.cfg.Store.Delete(g.ID); err != nil {
			return err
		}
		ok = false
	}
	if !ok {
		var err error
		if seg, err = CreateReplica(r.cfg.Store, x.in.ID, &g.OpenSegment); err != nil {
			return err
		}
	}
	// The segment was removed from the catalog meanwhile. The cleanup may have run before this file existed, so
	// delete it here.
	if !r.wants(x) {
		r.cfg.Forget(g.ID)
		return r.cfg.Store.Delete(g.ID)
	}
	r.cfg.Forget(g.ID) // stop the range's replication from writing to the segment
	if seg.Tail().Base > g.End {
		if err := seg.Truncate(g.End); err != nil {
			return err
		}
	}
	if err := r.copyFrom(ctx, x, seg); err != nil {
		return err
	}
	if t := seg.Tail(); t.Base != g.End || t.Chain != g.Digest {
		return errDiffers
	}
	_, err := seg.Seal()
	r.cfg.Forget(g.ID)
	return err
}

// CreateReplica creates a local segment that is filled in the background. Sealing makes it durable. A crash before then loses only the
// unsynced part.
func CreateReplica(store *storage.Store, in ident.RangeID, g *catalog.OpenSegment) (*storage.Segment, error) {
	return store.Create(storage.Meta{
		ID: g.ID, Range: in, Epoch: g.Epoch, Base: g.Base, UserBefore: g.UserBefore, Chain: g.Chain,
		Durability: storage.Durability{Weak: true, Interval: syncEvery},
	})
}

// syncEvery is the sync interval during a copy. It limits the size of each sync, which delays other writers.
const syncEvery = 200 * time.Millisecond

// copyFrom copies the missing end of a segment. It reads the next piece while writing the current one.
func (r *Repairer) copyFrom(ctx context.Context, x *copyJob, seg *storage.Segment) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	pieces := make(chan [][]byte, 2)
	reading := errgroup.Group{}
	from := seg.Tail().Base
	reading.Go(func() error {
		defer close(pieces)
		for list, err := range x.log.Segments().Segment(x.in, &x.seg.OpenSegment).Windows(from, x.seg.End) {
			if err != nil {
				return err
			}
			piece := make([][]byte, len(list))
			for i := range list {
				piece[i] = bytes.Clone(list[i])
			}
			select {
			case pieces <- piece:
			case <-ctx.Done():
				return errPaused
			}
		}
		return nil
	})
	pace := newPace(r.cfg.Store)
	for piece := range pieces {
		err := AppendAll(seg, piece)
		if err == nil && !pace.shared {
			// Flush to disk early, but only while no producers are writing, because it would delay them.
			err = seg.Writeback()
		}
		if err != nil {
			cancel()
			_ = reading.Wait()
			return err
		}
		pace.throttle(ctx)
	}
	return reading.Wait()
}

// verifyOthers reads a whole segment from other nodes and checks that it matches what the catalog recorded when
// the segment was sealed.
func (r *Repairer) verifyOthers(x *copyJob) error {
	g := x.seg
	others := x.log.Segments().Segment(x.in, &g.OpenSegment)
	others.RemoteOnly = true
	at, chain := g.Base, g.Chain
	for raw, err := range others.Scan(g.Base, g.End) {
		if err != nil {
			return err
		}
		h, err := batch.Check(raw)
		if err != nil {
			return err
		}
		if h.Base != at || h.Chain != chain {
			return errDiffers
		}
		at, chain = h.End(), batch.NextChain(raw)
	}
	if at != g.End || chain != g.Digest {
		return errDiffers
	}
	return nil
}

// wants reports whether the catalog still assigns the segment to this store.
func (r *Repairer) wants(x *copyJob) (wanted bool) {
	r.cfg.Control.View(func(s *catalog.Catalog) {
		if t, ok := s.Topic(x.topic.ID); ok {
			if cr, ok := t.Range(x.in.ID); ok {
				g := cr.Stored(x.seg.ID)
				wanted = g != nil && g.On(r.cfg.Self)
			}
		}
	})
	return wanted
}

// AppendAll appends the batches and waits until they are written. The segment takes ownership of them.
func AppendAll(seg *storage.Segment, list [][]byte) error {
	answers := make(chan error, len(list))
	handed := 0
	var err error
	for _, raw := range list {
		if err = seg.Append(raw, func(err error) { answers <- err }); err != nil {
			break
		}
		handed++
	}
	for range handed {
		err = errors.Join(err, <-answers)
	}
	return err
}
