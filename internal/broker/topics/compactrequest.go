package topics

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// trimRange removes a range's sealed segments that end at or before the given offset, except for those that
// another descendant of that range still needs. It reports whether any segment was removed.
func (r *Range) trimRange(ctx context.Context, id ident.RangeID, to ident.Offset) (bool, error) {
	r.t.Refresh()
	info := r.t.Info()
	cr, ok := info.Range(id)
	if !ok {
		return false, nil
	}
	to, err := r.safeTrimOffset(ctx, info, id, to)
	if err != nil {
		return false, err
	}
	if leader.SegmentsBefore(cr, to) == 0 || !r.rescueOpenJobs(ctx, keyindex.Place{Range: id, Offset: to}) {
		return false, nil
	}
	return r.t.trimSegments(ctx, info, cr, to)
}

// trimSegments removes the sealed segments of cr that end at or before the given offset, and reports whether it
// removed any.
func (t *Topic) trimSegments(ctx context.Context, info *catalog.Topic, cr *catalog.Range, to ident.Offset) (bool, error) {
	n := leader.SegmentsBefore(cr, to)
	if n == 0 || n == len(cr.Segments) && !t.producerStateSurvivesTrim(info, cr) {
		return false, nil // nothing can be trimmed yet, but a later attempt may succeed
	}
	res, err := t.b.Propose(ctx, catalog.Trim{Topic: info.ID, TopicVersion: info.Version, Range: cr.ID, Through: cr.Segments[n-1].ID})
	t.Refresh()
	switch {
	case errors.Is(err, catalog.ErrConflict):
		return false, nil
	case err != nil:
		return false, err
	case !res.Repeated:
		for i := range cr.Segments[:n] {
			t.b.metrics.ReclaimedBytes.Add(float64(cr.Segments[i].Bytes))
		}
	}
	return true, nil
}

// safeTrimOffset returns the offset up to which an ancestor range's log may be trimmed, at most the given
// offset. After a split, several ranges depend on that log, so it asks each of the others how much it still
// needs. The request also makes them copy out their live records, and the last one to finish trims the log.
func (r *Range) safeTrimOffset(ctx context.Context, info *catalog.Topic, id ident.RangeID, to ident.Offset) (ident.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	activeRanges := r.t.state.Load().activeRanges
	for _, other := range r.Sharers(info, id) {
		i := slices.IndexFunc(activeRanges, func(l *Range) bool { return l.id == other })
		if i < 0 {
			return 0, leader.ErrInterrupted // the range was split or merged
		}
		res, err := activeRanges[i].requestCompaction(ctx, &peerpb.CompactRequest{Ancestor: uint64(id), Offset: uint64(to)})
		if err != nil {
			return 0, err
		}
		to = min(to, ident.Offset(res.Free))
	}
	return to, nil
}

// requestCompaction sends q to the range's leader, which may be this process.
func (r *Range) requestCompaction(ctx context.Context, q *peerpb.CompactRequest) (res *peerpb.CompactResponse, err error) {
	q.Topic, q.Range = r.t.id[:], uint64(r.id)
	err = rpc.Compact.OnLeader(ctx, r.b.rpc, rpc.LeaderCall[*peerpb.CompactRequest, *peerpb.CompactResponse]{
		Range: r,
		Local: func(ctx context.Context) (_ bool, err error) {
			res, err = r.handleCompact(ctx, q)
			return true, err
		},
		Request: func() *peerpb.CompactRequest { return q },
		Response: func(_ context.Context, remote *peerpb.CompactResponse) error {
			res = remote
			return nil
		},
	})
	return res, err
}

// handleCompact handles a compaction request on the range's leader. The response always has the range's space
// usage. If q.Begin is set, it starts a full compaction, or only seals the open segment if the topic is a plain
// log. If q.Ancestor names a range from which this one was split or merged, it reports the offset up to which
// that range's log may be trimmed. If that offset is below q.Offset, it starts copying the live records out of
// that log.
func (r *Range) handleCompact(ctx context.Context, q *peerpb.CompactRequest) (*peerpb.CompactResponse, error) {
	part, err := r.lockServing(ctx)
	if err != nil {
		return nil, err
	}
	if q.Begin && !r.t.Info().Type.Compacts() {
		part.FlushAndUnlock()
		return &peerpb.CompactResponse{}, r.rollOpen(ctx)
	}
	defer part.FlushAndUnlock()
	if r.Keys() == nil {
		return nil, leader.ErrNotLeader
	}
	r.Keys().Forget(r.t.Info())
	now := r.Keys().Usage()
	res := &peerpb.CompactResponse{LiveBytes: now.Live, OpenDeadBytes: now.OpenDead()}
	ancestor := ident.RangeID(q.Ancestor)
	switch {
	case q.Begin && r.compaction.running:
		r.compaction.rerun = true
	case q.Begin:
		r.compactNow()
	case ancestor != 0:
		if res.Free = uint64(r.FreeOf(ancestor)); res.Free < q.Offset {
			r.runCompactionJob(func(ctx context.Context) error { return r.compactThrough(ctx, endOf(ancestor)) })
		}
	}
	return res, nil
}

// CompactTopic starts a compaction of a cache or counter, however little space it would reclaim. It leaves the
// segments that compact-after or retention-hold-bytes keeps. The errors are
// topic_not_found, wrong_topic_type and unavailable.
func (b *Manager) CompactTopic(ctx context.Context, name string) error {
	t, err := b.Lookup(name)
	if err != nil {
		return err
	}
	if typ := t.Info().Type; !typ.Compacts() {
		return status.New(status.WrongTopicType,
			"topic %q is a %v topic, but only cache and counter topics can be compacted", name, typ)
	}
	for _, r := range t.state.Load().activeRanges {
		if _, err := r.requestCompaction(ctx, &peerpb.CompactRequest{Begin: true}); err != nil && !errors.Is(err, leader.ErrMoved) {
			return err
		}
	}
	return nil
}

// keyUsage asks the leaders of all ranges how many of the topic's bytes are live. It returns nil if the topic
// is not compacted or a leader does not respond.
func (t *Topic) keyUsage(ctx context.Context, all uint64) *KeyUsage {
	if !t.Info().Type.Compacts() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	var live, open atomic.Uint64
	var asked errgroup.Group
	asked.SetLimit(16)
	for _, r := range t.state.Load().activeRanges {
		asked.Go(func() error {
			res, err := r.requestCompaction(ctx, &peerpb.CompactRequest{})
			if err == nil {
				live.Add(res.LiveBytes)
				open.Add(res.OpenDeadBytes)
			}
			return err
		})
	}
	if asked.Wait() != nil {
		return nil
	}
	u := &KeyUsage{Live: min(live.Load(), all)}
	u.Dead = all - u.Live
	u.Reclaimable = u.Dead - min(u.Dead, open.Load())
	return u
}
