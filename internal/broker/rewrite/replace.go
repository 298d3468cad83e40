package rewrite

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// writeBytes is how much of a replacement is collected before it is sent to the disk. More would delay the syncs of producers.
const writeBytes = 256 << 10

// lostTailError means that an input other than the last ends with lost records. The catalog can record those only at the end of a segment.
type lostTailError struct{ end ident.Offset }

func (e lostTailError) Error() string {
	return fmt.Sprintf("the records before offset %d are lost", e.end)
}

// replace replaces a run of segments with one that has the records that f keeps. After an error, the inputs are still in place or
// completely replaced.
func (t *turn) replace(ctx context.Context, id ident.RangeID, run rewriteplan.Run, f rewriteplan.Filter) error {
	r, err := t.begin(ctx, id, run)
	if err != nil {
		return err
	}
	out := rewriteplan.NewOutput(t.info, r, f, &t.thinner)
	t.aborted = 0
	commit, err := t.write(ctx, r, out)
	if err == nil {
		err = t.replicate(ctx, r, commit.Seal)
	}
	if err == nil {
		_, err = t.propose(ctx, commit)
	}
	if err == nil {
		t.metrics.written.Add(float64(out.Bytes()))
		t.metrics.removed.Add(float64(out.Removed + t.aborted))
		t.cfg.Log.Debug("replaced segments", "topic", t.topic.Name(), "range", id, "segments", len(run), "before", run.Bytes(), "after", out.Bytes())
		return nil
	}
	_ = t.abort(ctx, r) // if this fails too, the next turn repeats it
	if lost, ok := errors.AsType[lostTailError](err); ok {
		if n := slices.IndexFunc(run, func(g catalog.SealedSegment) bool { return g.Base == lost.end }); n > 0 {
			if err = t.replace(ctx, id, run[:n], f); err == nil {
				err = t.replace(ctx, id, run[n:], f)
			}
		}
	}
	return err
}

// begin enters an attempt into the catalog, and returns the range that has it.
func (t *turn) begin(ctx context.Context, id ident.RangeID, run rewriteplan.Run) (*catalog.Range, error) {
	if err := errors.Join(t.checkSpace(), t.enable(ctx)); err != nil {
		return nil, err
	}
	info := t.topic.Info()
	r, ok := info.Range(id)
	if !ok {
		return nil, catalog.ErrConflict
	}
	if !t.topic.ProducerStateSurvives(info, r, run.End()) {
		return nil, status.New(status.Unavailable, "the range has no leader, or its leader has not stored the state of its producers yet")
	}
	replicas := t.cfg.Members.Place(t.cfg.Topics.Nodes(), info, id, r.Version+r.Replacements, r.KeyRange.First, t.cfg.Self)
	if replicas == nil {
		replicas = []ident.StoreID{t.cfg.Self}
	}
	if _, err := t.copiers(replicas); err != nil {
		return nil, err
	}
	begin := catalog.BeginReplace{
		Topic: info.ID, Range: id, Replacements: r.Replacements, Base: run.Base(), End: run.End(), Replicas: replicas, Token: ident.NewIncarnation(),
	}
	if _, err := t.propose(ctx, begin); err != nil {
		return nil, err
	}
	if r, ok = t.topic.Info().Range(id); !ok || r.Replacing == nil || r.Replacing.Token != begin.Token {
		return nil, catalog.ErrConflict
	}
	// After a restart, the catalog tells the replacement from a segment that a leader has written.
	return r, t.cfg.Control.SyncApplied(ctx)
}

func (t *turn) checkSpace() error {
	if t.cfg.Store.Full() {
		return status.New(status.DiskFull, "the disk has no space for the new segment: trim or delete a topic, or free space on the disk")
	}
	return nil
}

// write stores and syncs the local replica of the range's attempt. It reads the inputs that the range had when the attempt began, because
// earlier ones may have records that were erased since.
func (t *turn) write(ctx context.Context, r *catalog.Range, out *rewriteplan.Output) (commit catalog.CommitReplace, err error) {
	a := r.Replacing
	seg, err := repair.CreateReplica(t.cfg.Store, r.ID, &a.OpenSegment)
	if err != nil {
		return commit, err
	}
	inputs, written := r.Inputs(a.Base, a.End), uint64(0)
	for i := range inputs {
		end, err := t.scan(ctx, r, &inputs[i], func(h *batch.Header, b []byte) (stop bool, err error) {
			if err = out.Add(h, b); err == nil && out.Bytes() >= written+writeBytes {
				written, err = out.Bytes(), errors.Join(repair.AppendAll(seg, out.Take()), seg.Writeback())
			}
			return false, err
		})
		if err != nil {
			return commit, err
		}
		if end < inputs[i].End && i+1 < len(inputs) {
			return commit, lostTailError{inputs[i].End}
		}
	}
	commit = catalog.CommitReplace{Topic: t.info.ID, TopicVersion: t.info.Version, Range: r.ID, Segment: a.ID, Floor: r.Floor.Offset}
	commit.Seal, commit.Lost = out.Finish(&inputs[len(inputs)-1])
	if err := repair.AppendAll(seg, out.Take()); err != nil {
		return commit, err
	}
	_, err = seg.Seal()
	return commit, err
}

// copiers returns the other replicas that can take a copy now, or an error unless they make a majority with this one. Repair serves the rest
// later.
func (t *turn) copiers(replicas []ident.StoreID) (stores []ident.StoreID, err error) {
	for _, s := range replicas {
		if !s.IsZero() && s != t.cfg.Self && t.cfg.Members.Alive(s) && !t.cfg.Members.Full(s) {
			stores = append(stores, s)
		}
	}
	if len(stores) < len(replicas)/2 {
		return nil, status.New(status.Unavailable, "only %d of %d replicas are running and have disk space", len(stores)+1, len(replicas))
	}
	return stores, nil
}

// replicate returns once all those replicas have verified and synced the range's attempt.
func (t *turn) replicate(ctx context.Context, r *catalog.Range, seal catalog.Seal) error {
	stores, err := t.copiers(r.Replacing.Replicas)
	if err != nil {
		return err
	}
	copying, ctx := errgroup.WithContext(ctx)
	for _, store := range stores {
		copying.Go(func() error {
			q := &peerpb.CopyReplacementRequest{Range: uint64(r.ID), Segment: uint64(r.Replacing.ID), Digest: seal.Digest}
			for {
				if res, err := rpc.CopyReplacement.Call(ctx, t.cfg.RPC, store, q); err != nil || res.Complete {
					return err
				}
			}
		})
	}
	return copying.Wait()
}

func (t *turn) abort(ctx context.Context, r *catalog.Range) error {
	_, err := t.propose(ctx, catalog.AbortReplace{Topic: t.info.ID, Range: r.ID, Segment: r.Replacing.ID})
	return err
}
