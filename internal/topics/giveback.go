package topics

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/peer"
	"github.com/quirelog/quire/internal/peer/peerpb"
	"github.com/quirelog/quire/status"
)

// trimRange has the sealed segments of a range go up to an offset, as far as all ranges that
// continue it agree. It says whether any went.
func (r *Range) trimRange(ctx context.Context, id ident.RangeID, to ident.Offset) (bool, error) {
	r.t.Refresh()
	info := r.t.Info()
	cr, ok := info.Range(id)
	if !ok {
		return false, nil
	}
	to, err := r.agreed(ctx, info, id, to)
	if err != nil {
		return false, err
	}
	n := leader.Before(cr, to)
	if n == 0 || n == len(cr.Segments) && !r.t.remembers(info, cr) {
		return false, nil // or soon
	}
	res, err := r.b.Propose(ctx, catalog.Trim{Topic: info.ID, TopicVersion: info.Version, Range: id, Through: cr.Segments[n-1].ID})
	r.t.Refresh()
	switch {
	case errors.Is(err, catalog.ErrConflict):
		return false, nil
	case err != nil:
		return false, err
	case !res.Repeated:
		for i := range cr.Segments[:n] {
			r.b.metrics.GivenBack.Add(float64(cr.Segments[i].Bytes))
		}
	}
	return true, nil
}

// agreed is how far the other ranges that continue one let go of its log too. Those that need
// something of it still copy that, and the last one of them trims it.
func (r *Range) agreed(ctx context.Context, info *catalog.Topic, id ident.RangeID, to ident.Offset) (ident.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, CallLimit)
	defer cancel()
	activeRanges := r.t.state.Load().activeRanges
	for _, other := range r.Sharers(info, id) {
		i := slices.IndexFunc(activeRanges, func(l *Range) bool { return l.id == other })
		if i < 0 {
			return 0, leader.ErrInterrupted // it has moved
		}
		res, err := activeRanges[i].askToCompact(ctx, &peerpb.CompactRequest{Ancestor: uint64(id), Offset: uint64(to)})
		if err != nil {
			return 0, err
		}
		to = min(to, ident.Offset(res.Free))
	}
	return to, nil
}

// askToCompact has the leader of the range answer.
func (r *Range) askToCompact(ctx context.Context, q *peerpb.CompactRequest) (*peerpb.CompactResponse, error) {
	q.Topic, q.Range = r.t.id[:], uint64(r.id)
	to := r.Elsewhere()
	if to.IsZero() {
		return r.compactHere(ctx, q)
	}
	var res peerpb.CompactResponse
	_, err := r.b.cluster.Call(ctx, to, peer.Small, membership.TypeCompact, q, &res)
	return &res, err
}

// compactHere answers as the leader of the range.
func (r *Range) compactHere(ctx context.Context, q *peerpb.CompactRequest) (*peerpb.CompactResponse, error) {
	part, err := r.served(ctx)
	if err != nil {
		return nil, err
	}
	defer part.Unlock()
	if r.Keys() == nil {
		return nil, leader.ErrNotLeader
	}
	r.Keys().Forget(r.t.Info())
	now := r.Keys().Usage()
	res := &peerpb.CompactResponse{LiveBytes: now.Live, OpenDeadBytes: now.OpenDead()}
	ancestor := ident.RangeID(q.Ancestor)
	switch {
	case q.Begin && r.compaction.running:
		r.compaction.again = true
	case q.Begin:
		r.compactNow()
	case ancestor != 0:
		if res.Free = uint64(r.FreeOf(ancestor)); res.Free < q.Offset {
			r.background(func(ctx context.Context) error { return r.compactThrough(ctx, ancestor) })
		}
	}
	return res, nil
}

// CompactTopic begins to compact a cache or a counter, whatever there is to gain. The errors
// are topic_not_found, wrong_topic_type and unavailable.
func (b *Base) CompactTopic(ctx context.Context, name string) error {
	t, err := b.Lookup(name)
	if err != nil {
		return err
	}
	if typ := t.Info().Type; !typ.Compacts() {
		return status.New(status.WrongTopicType, "topic %q is of type %v, and only caches and counters are compacted", name, typ)
	}
	for _, r := range t.state.Load().activeRanges {
		if _, err := r.askToCompact(ctx, &peerpb.CompactRequest{Begin: true}); err != nil && !errors.Is(err, leader.ErrMoved) {
			return err
		}
	}
	return nil
}

// keyUsage asks the leaders of all ranges what the bytes of the topic's log are worth. It is
// nil of a log that is not compacted, and if one does not answer.
func (t *Topic) keyUsage(ctx context.Context, all uint64) *KeyUsage {
	if !t.Info().Type.Compacts() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, CallLimit)
	defer cancel()
	var live, open atomic.Uint64
	var asked errgroup.Group
	asked.SetLimit(16)
	for _, r := range t.state.Load().activeRanges {
		asked.Go(func() error {
			res, err := r.askToCompact(ctx, &peerpb.CompactRequest{})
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
