package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// A manifest's segments reach a store in two steps. fill appends the missing batches, which leaves an earlier manifest restorable.
// settle truncates, seals and deletes, which does not. A standby stores the new manifest between the two.

// parallelSeals is the number of seals that can share a group commit.
const parallelSeals = 64

// IsMissing reports whether a copy failed because the source lacks a file that the manifest names. A source that is still being
// written may have pruned the file, or may not have received it yet.
func IsMissing(err error) bool {
	return status.CodeOf(err) == status.DataCorrupt && errors.Is(err, fs.ErrNotExist)
}

// segments returns the segments that the store must have.
func (r *restoreJob) segments() []segmentRef {
	return slices.DeleteFunc(slices.Collect(allSegments(r.state)), func(g segmentRef) bool { return r.inBucket[g.ID] })
}

// segmentSet holds segments of one manifest by their IDs.
type segmentSet map[ident.SegmentID]segmentRef

func (r *restoreJob) wanted() segmentSet {
	set := segmentSet{}
	for _, g := range r.segments() {
		set[g.ID] = g
	}
	return set
}

// deleteExcept deletes the store's segments that are in none of the sets.
func deleteExcept(store *storage.Store, keep ...segmentSet) error {
	var others []ident.SegmentID
	for _, info := range store.Segments() {
		if !slices.ContainsFunc(keep, func(set segmentSet) bool { return set[info.ID].SealedSegment != nil }) {
			others = append(others, info.ID)
		}
	}
	if len(others) == 0 {
		return nil
	}
	return store.Delete(others...)
}

// offline reports whether the job promotes a standby, and so reads only the segments that the standby has set aside.
func (r *restoreJob) offline() bool { return r.mirror != nil && r.Repository == r.mirror.local }

// fill makes each segment of the manifest a durable prefix of the store's segment with the same ID.
func (r *restoreJob) fill(ctx context.Context, store *storage.Store) error {
	segments := r.segments()
	for _, g := range segments {
		r.done += presentBytes(store, g)
	}
	if r.progress(0); r.done < r.all && !r.offline() {
		if err := checkFreeSpace(r.to.FS, r.to.Path, r.all-r.done); err != nil {
			return err
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(r.files.parallelism())
	for _, g := range segments {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			stored := r.about.stored(g.SealedSegment)
			switch err := r.segment(ctx, store, g, stored); {
			case stored.tiered && r.to.inherit != nil && status.CodeOf(err) == status.DataCorrupt:
				r.leaveInBucket(g, err) // one damaged object must not prevent the recovery of everything else
			case err != nil:
				return fmt.Errorf("topic %s: %w", g.topic.Name.Short(), err)
			}
			return nil
		})
	}
	return group.Wait()
}

func presentBytes(store *storage.Store, g segmentRef) uint64 {
	seg, ok := store.Segment(g.ID)
	if !ok {
		return 0
	}
	info := seg.Info()
	return min(info.BatchBytes(), g.Bytes)
}

// settle deletes the segments that are neither in the manifest nor in keep, and seals those for which complete returns true at
// the manifest's end.
func (r *restoreJob) settle(store *storage.Store, complete func(segmentRef) bool, keep segmentSet) error {
	if err := deleteExcept(store, r.wanted(), keep); err != nil {
		return err
	}
	var group errgroup.Group
	group.SetLimit(parallelSeals)
	for _, ref := range r.segments() {
		seg, ok := store.Segment(ref.ID)
		if !ok || seg.Info().Sealed || !complete(ref) {
			continue
		}
		group.Go(func() (err error) {
			g := r.about.stored(ref.SealedSegment)
			if seg.DurableEnd() > g.End {
				err = seg.Truncate(g.End)
			}
			if err == nil {
				_, err = seg.SealWithLost(g.lost)
			}
			return err
		})
	}
	return group.Wait()
}

func (r *restoreJob) leaveInBucket(g segmentRef, cause error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.inBucket[g.ID] = true
	r.damaged = append(r.damaged, Problem{r.about.Name, g.topic.Name.Short(), cause})
}

func (r *restoreJob) progress(bytes uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.done += bytes; r.to.Progress != nil && r.all > 0 {
		r.to.Progress(min(r.done, r.all), r.all)
	}
}

// segment copies the part of a segment that the store lacks, or all of it if the store's cannot be continued.
func (r *restoreJob) segment(ctx context.Context, store *storage.Store, ref segmentRef, g storedSegment) error {
	if seg, ok := store.Segment(g.ID); ok {
		info := seg.Info()
		has, err := hasPrefix(seg, ref, g)
		switch {
		case err != nil:
			return err
		case has && (!info.Sealed || info.Tail.Base == g.End && info.Lost == g.lost):
			return nil
		case info.Meta == ref.meta() && !info.Sealed && info.Tail.Base < g.End:
			err = r.extend(ctx, seg, g)
			if status.CodeOf(err) != status.DataCorrupt || IsMissing(err) || r.mirror.forbidsChange(ref) {
				return err
			}
		}
		if err := r.mirror.setAside(seg); err != nil {
			return err
		}
		if err := store.Delete(g.ID); err != nil {
			return err
		}
	}
	seg, err := store.Create(ref.meta())
	if err != nil {
		return err
	}
	return r.extend(ctx, seg, g)
}

func (g segmentRef) meta() storage.Meta {
	return storage.Meta{ID: g.ID, Range: g.in.ID, Epoch: g.Epoch, Base: g.Base, UserBefore: g.UserBefore, Chain: g.Chain}
}

// hasPrefix reports whether seg starts with the batches of g. It compares the hash chain at their end.
func hasPrefix(seg *storage.Segment, ref segmentRef, g storedSegment) (bool, error) {
	info := seg.Info()
	switch {
	case info.Meta != ref.meta() || info.Tail.Base < g.End:
		return false, nil
	case g.End == g.Base:
		return true, nil
	}
	end := position{info.Tail.Base, info.Tail.Chain}
	for b, err := range seg.Scan(g.End, min(g.End+1, end.offset)) {
		if err != nil {
			return false, err
		}
		h, _ := batch.ParseHeader(b) // Scan has parsed it
		end = position{h.Base, h.Chain}
	}
	return end == position{g.End, g.Digest}, nil
}

// extend appends the batches of g that follow the end of seg.
func (r *restoreJob) extend(ctx context.Context, seg *storage.Segment, g storedSegment) error {
	info := seg.Info()
	g.skip, g.resume = info.BatchBytes(), position{info.Tail.Base, info.Tail.Chain}
	appends := appender{seg: seg, priority: batch.Ordinary, results: make(chan error, maxPendingBatches)}
	if r.offline() {
		g.pieces, g.tiered, appends.priority = nil, false, batch.Essential
	}
	err := r.read(ctx, g, true, func(b []byte) error {
		if err := ctx.Err(); err != nil {
			return err
		}
		r.progress(uint64(len(b)))
		return appends.add(b)
	})
	switch rejected := appends.wait(0); {
	case rejected != nil:
		return rejected
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return ctx.Err()
	case status.CodeOf(err) != status.Internal: // an error of the target disk or of the bucket
		return err
	}
	return status.New(status.DataCorrupt, "%w", err)
}

// maxPendingBatches limits the appends in flight.
const maxPendingBatches = 64

// appender pipelines appends to a segment.
type appender struct {
	seg      *storage.Segment
	priority batch.Priority
	results  chan error
	waiting  int
	err      error
}

func (a *appender) add(b []byte) error {
	if err := a.wait(maxPendingBatches - 1); err != nil {
		return err
	}
	if err := a.seg.AppendWithPriority(bytes.Clone(b), a.priority, func(err error) { a.results <- err }); err != nil {
		return err
	}
	a.waiting++
	return nil
}

// wait blocks until at most n appends are in flight, and returns the errors so far.
func (a *appender) wait(n int) error {
	for ; a.waiting > n; a.waiting-- {
		a.err = errors.Join(a.err, <-a.results)
	}
	return a.err
}
