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
func (c *rangeCompaction) trimRange(ctx context.Context, id ident.RangeID, to ident.Offset) (bool, error) {
	c.r.t.Refresh()
	info := c.r.t.Info()
	cr, ok := info.Range(id)
	if !ok {
		return false, nil
	}
	to, err := c.safeTrimOffset(ctx, info, id, to)
	if err != nil {
		return false, err
	}
	if cr.SegmentsBefore(to) == 0 || !c.rescueOpenJobs(ctx, keyindex.Place{Range: id, Offset: to}) {
		return false, nil
	}
	return c.r.t.retention.trimSegments(ctx, info, cr, to)
}

// safeTrimOffset returns the offset up to which an ancestor range's log may be trimmed, at most the given
// offset. After a split, several ranges depend on that log, so it asks each of the others how much it still
// needs. The request also makes them copy out their live records, and the last one to finish trims the log.
func (c *rangeCompaction) safeTrimOffset(ctx context.Context, info *catalog.Topic, id ident.RangeID, to ident.Offset) (ident.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	activeRanges := c.r.t.state.Load().activeRanges
	for _, other := range c.r.leader.Sharers(info, id) {
		i := slices.IndexFunc(activeRanges, func(l *Range) bool { return l.id == other })
		if i < 0 {
			return 0, leader.ErrInterrupted // the range was split or merged
		}
		res, err := activeRanges[i].compaction.request(ctx, &peerpb.CompactRequest{Ancestor: uint64(id), Offset: uint64(to)})
		if err != nil {
			return 0, err
		}
		to = min(to, ident.Offset(res.Free))
	}
	return to, nil
}

// request sends q to the range's leader, which may be this process.
func (c *rangeCompaction) request(ctx context.Context, q *peerpb.CompactRequest) (res *peerpb.CompactResponse, err error) {
	r := c.r
	q.Topic, q.Range = r.t.id[:], uint64(r.id)
	err = rpc.Compact.OnLeader(ctx, r.b.rpc, rpc.LeaderCall[*peerpb.CompactRequest, *peerpb.CompactResponse]{
		Range: r,
		Local: func(ctx context.Context) (_ bool, err error) {
			res, err = c.handleRequest(ctx, q)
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

// handleRequest handles a compaction request on the range's leader. The response always has the range's space
// usage. If q.Begin is set, it starts a full compaction, or only seals the open segment if the topic is a plain
// log. If q.Ancestor names a range from which this one was split or merged, it reports the offset up to which
// that range's log may be trimmed. If that offset is below q.Offset, it starts copying the live records out of
// that log. With q.Evict, it deletes their keys instead.
func (c *rangeCompaction) handleRequest(ctx context.Context, q *peerpb.CompactRequest) (*peerpb.CompactResponse, error) {
	r := c.r
	part, err := r.lockServing(ctx)
	if err != nil {
		return nil, err
	}
	if q.Begin && !r.t.Info().Type.Compacts() {
		part.FlushAndUnlock()
		return &peerpb.CompactResponse{}, r.rollOpen(ctx)
	}
	if q.Evict && r.t.Info().Type.Compacts() {
		part.FlushAndUnlock()
		return &peerpb.CompactResponse{}, r.evictBefore(ctx, keyindex.Place{Range: ident.RangeID(q.Ancestor), Offset: ident.Offset(q.Offset)})
	}
	defer part.FlushAndUnlock()
	if r.leader.Keys() == nil {
		return nil, leader.ErrNotLeader
	}
	r.leader.Keys().Forget(r.t.Info())
	now := r.leader.Keys().Usage()
	res := &peerpb.CompactResponse{LiveBytes: now.Live, OpenDeadBytes: now.OpenDead(), EvictionBytes: r.leader.Keys().EvictionBytes()}
	ancestor := ident.RangeID(q.Ancestor)
	switch {
	case q.Begin && c.running:
		c.rerun = true
	case q.Begin:
		c.compactNow()
	case ancestor != 0:
		if res.Free = uint64(r.leader.FreeOf(ancestor)); res.Free < q.Offset {
			c.runJob(func(ctx context.Context) error { return c.compactThrough(ctx, endOf(ancestor)) })
		}
	}
	return res, nil
}

// CompactTopic starts a compaction of a cache or counter, however little space it would reclaim. It leaves the
// segments that compact-after or retention-hold-bytes keeps. The errors are
// topic_not_found, wrong_topic_type and unavailable.
func (a *Admin) CompactTopic(ctx context.Context, name string) error {
	t, err := a.b.Lookup(name)
	if err != nil {
		return err
	}
	if t.Info().Settings.Compact {
		return status.New(status.WrongTopicType, "the partitions of topic %q are compacted as its settings say: lower compact-within to compact them sooner", name)
	}
	if typ := t.Info().Type; !typ.Compacts() {
		return status.New(status.WrongTopicType,
			"topic %q is a %v topic, but only cache and counter topics can be compacted", name, typ)
	}
	for _, r := range t.state.Load().activeRanges {
		if _, err := r.compaction.request(ctx, &peerpb.CompactRequest{Begin: true}); err != nil && !errors.Is(err, leader.ErrMoved) {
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
			res, err := r.compaction.request(ctx, &peerpb.CompactRequest{})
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
