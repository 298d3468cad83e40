package topics

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// This file implements `quire topic trim`. A trim seals the open segments that contain records to remove,
// raises each range's first readable offset (its floor) in the catalog, and waits for the other nodes to apply
// that. The segments below the floors are deleted in the background, under the same rule as for retention: only
// once the producer state no longer depends on them.

// TrimResult describes a trim, or what a trim would do.
type TrimResult struct {
	logreader.TrimPlan
	// Unconfirmed names the nodes that did not confirm that they have applied the trim. Such a node may serve the
	// removed records until it has caught up with the catalog.
	Unconfirmed []string
}

// PlanTrim is a dry run of Trim. It reports what removing the records before a position would do, and returns
// that position as a cursor that can be passed to Trim.
func (t *Topic) PlanTrim(ctx context.Context, before logreader.Start) (TrimResult, error) {
	if err := t.checkCanTrim(); err != nil {
		return TrimResult{}, err
	}
	plan, err := t.log.PlanTrim(ctx, before)
	return TrimResult{TrimPlan: plan}, err
}

// Trim removes the records before a cursor. It does not accept a relative position, such as the end of the
// topic or a record age, because a retry of the request would then remove newer records too.
func (t *Topic) Trim(ctx context.Context, before logreader.Start) (TrimResult, error) {
	if before.Kind != logreader.StartCursor {
		return TrimResult{}, status.New(status.InvalidArgument,
			"a trim requires a cursor, so that a retry cannot remove newer records: get one from a dry run")
	}
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	for {
		res, err := t.PlanTrim(ctx, before)
		if err != nil {
			return TrimResult{}, err
		}
		sealed, err := t.sealBelow(ctx, res.Floors)
		if err != nil {
			return TrimResult{}, err
		}
		if !sealed {
			continue // recompute the trim, because a failover may have lost the log's unsynced tail
		}
		for floors := range slices.Chunk(res.Floors, catalog.MaxFloors) {
			if _, err := t.b.Propose(ctx, catalog.RaiseFloors{Topic: t.id, Floors: floors}); err != nil {
				return TrimResult{}, err
			}
		}
		t.onTopicChanged()
		res.Unconfirmed = t.confirmTrim(ctx)
		return res, nil
	}
}

// checkCanTrim rejects the topics whose current state is derived from their old records.
func (t *Topic) checkCanTrim() error {
	info := t.Info()
	switch {
	case info.Type != catalog.Log:
		return status.New(status.WrongTopicType,
			"cannot trim %v topic %q, whose values depend on its old records: delete keys instead", info.Type, t.Name())
	case info.Name.IsInternal():
		return status.New(status.WrongTopicType, "cannot trim internal topic %q", t.Name())
	case info.HoldsRedisStreams() || t.retention.guard.Load() != nil:
		return status.New(status.WrongTopicType, "cannot trim topic %q, which holds Redis streams: use XTRIM instead", t.Name())
	case info.Name.Topic == durablestream.Topic && info.Settings.KeyIndex:
		return status.New(status.WrongTopicType, "cannot trim topic %q, which holds Durable Streams: delete streams instead", t.Name())
	}
	return nil
}

// sealBelow reports whether all records that a trim would remove are in sealed segments. If not, it tries to
// seal the open segments that hold some of them.
func (t *Topic) sealBelow(ctx context.Context, floors []catalog.RangeFloor) (sealed bool, err error) {
	state := t.state.Load()
	var sealing errgroup.Group
	sealing.SetLimit(16)
	sealed = true
	for _, f := range floors {
		cr, ok := state.Info.Range(f.Range)
		if !ok || f.Offset <= cr.End() {
			continue
		}
		sealed = false
		r := state.activeRange(cr.KeyRange.First)
		sealing.Go(func() error {
			if _, err := r.compaction.request(ctx, &peerpb.CompactRequest{Begin: true}); err != nil {
				return r.WaitForChange(ctx, nil) // the leader may have changed, or the range was split or merged
			}
			return nil
		})
	}
	switch err := sealing.Wait(); {
	case sealed:
		return true, nil
	case t.Gone():
		return false, status.New(status.TopicNotFound, "topic %q was deleted", t.Name())
	case err != nil || ctx.Err() != nil:
		return false, status.New(status.Unavailable, "the leaders of topic %q did not seal its open segments in time; nothing was trimmed", t.Name())
	}
	return false, t.barrier(ctx)
}

// confirmTrim makes all nodes catch up with the topic's catalog entry for good, and returns the names of those that did not
// confirm it.
func (t *Topic) confirmTrim(ctx context.Context) (unconfirmed []string) {
	nodes := t.b.Nodes()
	failed := make([]bool, len(nodes))
	var asked errgroup.Group
	for i, n := range nodes {
		if n.Lost {
			continue
		}
		asked.Go(func() error {
			if n.Store == t.b.owner.Store {
				failed[i] = t.b.control.SyncApplied(ctx) != nil
				return nil
			}
			_, err := rpc.RefreshTopic.Call(ctx, t.b.rpc, n.Store, &peerpb.ReachRequest{Topic: t.id[:]})
			failed[i] = err != nil
			return nil
		})
	}
	_ = asked.Wait() // the goroutines always return nil
	for i, n := range nodes {
		if failed[i] {
			unconfirmed = append(unconfirmed, n.Name)
		}
	}
	return unconfirmed
}

// handleRefresh returns once this broker's readers see all changes to a topic that were committed before the request, and
// would still see them after a crash: a restarted broker serves reads before it has caught up with the catalog.
func (s peerServer) handleRefresh(ctx context.Context, q *peerpb.ReachRequest) (*peerpb.Done, error) {
	if err := s.b.control.Barrier(ctx); err != nil {
		return nil, err
	}
	s.b.syncTopic(membership.StoreOf(q.Topic))
	return &peerpb.Done{}, s.b.control.SyncApplied(ctx)
}

// TrimFilter returns a function that reports whether an operator has removed the record at a location, or nil if the
// topic was never trimmed. It is for callers that hold copies of records, and ignores retention.
func (t *Topic) TrimFilter() func(keyindex.Place) bool {
	info := t.Info()
	if !slices.ContainsFunc(info.Ranges, func(cr *catalog.Range) bool { return cr.Floor.Offset > 0 }) {
		return nil
	}
	return func(p keyindex.Place) bool {
		cr, ok := info.Range(p.Range)
		return ok && p.Offset < cr.Floor.Offset
	}
}

func hasSegmentBelowFloor(cr *catalog.Range) bool {
	return len(cr.Segments) > 0 && cr.Segments[0].End <= cr.Floor.Offset
}

// deleteBelowFloors deletes, in a new goroutine, the segments that lie entirely below their range's first
// readable offset, which an operator's trim has raised. It handles parent ranges before their children. It does
// nothing if a deletion is already running for the topic. Periodic maintenance keeps calling it until all such
// segments are gone.
func (rt *retention) deleteBelowFloors(info *catalog.Topic) {
	t := rt.t
	if !rt.deleting.CompareAndSwap(false, true) {
		return
	}
	t.b.SpawnOr(func() {
		defer rt.deleting.Store(false)
		for _, cr := range info.Ranges {
			if !hasSegmentBelowFloor(cr) {
				continue
			}
			deleted, err := rt.trimSegments(t.b.ctx, t.Info(), cr, cr.Floor.Offset)
			if err != nil && !errors.Is(err, context.Canceled) {
				t.b.log.Warn("failed to delete the segments of trimmed records", "topic", t.Name(), "err", err)
			}
			if !deleted {
				return
			}
		}
	}, func() { rt.deleting.Store(false) })
}
