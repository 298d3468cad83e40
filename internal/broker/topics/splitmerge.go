package topics

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// SplitTopic splits one range of a topic in two. If key is not nil, the split is at that key. Otherwise the
// largest range is split at the position that halves its recent writes, or in the middle of its key range if
// there are too few writes.
//
// Appends in flight move to the new ranges, and readers continue there once they have finished the old range.
// The errors are topic_not_found, invalid_argument if the range cannot be split at that position,
// limit_reached, disk_full, and unavailable if the ranges keep changing.
func (a *Admin) SplitTopic(ctx context.Context, name string, key []byte) error {
	t, err := a.b.Lookup(name)
	if err != nil {
		return err
	}
	r := t.state.Load().largest()
	if key != nil {
		r = t.state.Load().activeRange(keyspace.PositionOf(key))
	}
	q := &peerpb.ReshapeRequest{Topic: name, Change: peerpb.ReshapeRequest_CHANGE_SPLIT, AtKey: key}
	return r.reshapeOnLeader(ctx, q, func(ctx context.Context) error { return t.split(ctx, key) })
}

func (t *Topic) split(ctx context.Context, key []byte) error {
	return t.splitAt(ctx, func(state *topicState) (*Range, ident.Position) {
		if key != nil {
			at := keyspace.PositionOf(key)
			return state.activeRange(at), at
		}
		r := state.largest()
		return r, t.splitPoint(r)
	}, false)
}

// splitAt splits a range. The callback selects the range and the position at which to split it. If it selects
// no range, splitAt fails with leader.ErrMoved.
func (t *Topic) splitAt(ctx context.Context, where func(*topicState) (*Range, ident.Position), byLoad bool) error {
	// The split position is chosen before writes to the range are paused.
	var at ident.Position
	return t.splitOrMerge(ctx, func(state *topicState) ([]*Range, error) {
		var r *Range
		if r, at = where(state); r == nil {
			return nil, leader.ErrMoved
		}
		return []*Range{r}, state.Info.CheckElastic()
	}, func(ends []catalog.Ending, ranges []*catalog.Range) (catalog.Command, error) {
		if err := t.Info().CheckCanSplit(); err != nil {
			return nil, err
		}
		if keyRange := ranges[0].KeyRange; at <= keyRange.First || at > keyRange.Last {
			return nil, status.New(status.InvalidArgument,
				"cannot split topic %q at this key: the key is already at the start of a range", t.name.Short())
		}
		cmd := t.splitCommand(ranges[0], ends[0], at)
		cmd.ByLoad = byLoad
		return cmd, nil
	})
}

func (t *Topic) splitCommand(cr *catalog.Range, end catalog.Ending, at ident.Position) catalog.Split {
	return catalog.Split{
		Topic: t.id, Ending: end, At: at,
		Below: t.b.placeReplicas(t.Info(), cr.ID, end.Version, cr.KeyRange.First),
		Above: t.b.placeReplicas(t.Info(), cr.ID, end.Version+1, at),
	}
}

// MergeTopic merges the two adjacent ranges of a topic that have the smallest combined size. It returns the
// same errors as SplitTopic.
func (a *Admin) MergeTopic(ctx context.Context, name string) error {
	t, err := a.b.Lookup(name)
	if err != nil {
		return err
	}
	return t.merge(ctx)
}

// merge merges the smallest pair of adjacent ranges. This process first becomes the leader of both.
func (t *Topic) merge(ctx context.Context) error { return t.mergePair(ctx, (*topicState).smallestPair) }

// mergePair merges the two adjacent ranges that the callback selects.
func (t *Topic) mergePair(ctx context.Context, pair func(*topicState) []*Range) error {
	return t.splitOrMerge(ctx, func(state *topicState) ([]*Range, error) {
		if err := state.Info.CheckElastic(); err != nil {
			return nil, err
		}
		if len(state.activeRanges) == 1 {
			return nil, status.New(status.InvalidArgument, "topic %q has only one range: there is nothing to merge", t.name.Short())
		}
		if ranges := pair(state); ranges != nil {
			return ranges, nil
		}
		return nil, leader.ErrMoved
	}, func(ends []catalog.Ending, ranges []*catalog.Range) (catalog.Command, error) {
		// The merged range continues from the later log time, which would expire the other range's keys early.
		last := max(ranges[0].LastTime, ranges[1].LastTime, ends[0].Seal.LastTime, ends[1].Seal.LastTime)
		if t.Info().ReadByKey() && timeofday.IsAhead(last, t.b.clock.Timestamp()) {
			return nil, status.New(status.InvalidArgument,
				"cannot merge ranges of topic %q while their append times are in the future: a clock was set back, so wait until it has caught up",
				t.name.Short())
		}
		return catalog.Merge{
			Topic: t.id, Left: ends[0], Right: ends[1], Replicas: t.b.placeReplicas(t.Info(), ranges[0].ID, ends[0].Version, ranges[0].KeyRange.First),
		}, nil
	})
}

// RestripeTopic rolls the open segment of every active range, so that new records go to the stores chosen by
// the current placement. Appends in flight wait for the roll. It returns the same errors as SplitTopic.
func (a *Admin) RestripeTopic(ctx context.Context, name string) error {
	t, err := a.b.Lookup(name)
	if err != nil {
		return err
	}
	for _, r := range t.state.Load().activeRanges {
		err := r.rollOnLeader(ctx)
		if errors.Is(err, leader.ErrMoved) && t.deletedErr() == nil {
			continue // the range was split or merged, so its children already have new segments
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// rollOnLeader makes the range's leader, local or remote, roll the open segment.
func (r *Range) rollOnLeader(ctx context.Context) error {
	q := &peerpb.ReshapeRequest{Topic: r.t.name.String(), Change: peerpb.ReshapeRequest_CHANGE_ROLL, Range: uint64(r.id)}
	return r.reshapeOnLeader(ctx, q, r.rollNow)
}

// reshapeOnLeader calls local if this broker leads the range, and otherwise sends q to the leader, once.
func (r *Range) reshapeOnLeader(ctx context.Context, q *peerpb.ReshapeRequest, local func(context.Context) error) error {
	return rpc.Reshape.OnLeader(ctx, r.b.rpc, rpc.LeaderCall[*peerpb.ReshapeRequest, *peerpb.Done]{
		Range:   r,
		Local:   func(ctx context.Context) (bool, error) { return true, local(ctx) },
		Request: func() *peerpb.ReshapeRequest { return q },
		// The barrier makes the result visible in the local catalog.
		Response: func(ctx context.Context, _ *peerpb.Done) error { return r.t.barrier(ctx) },
	})
}

// handleReshape handles a split, merge or roll requested by another broker.
func (s peerServer) handleReshape(ctx context.Context, q *peerpb.ReshapeRequest) error {
	t, err := s.b.Lookup(q.Topic)
	if err != nil {
		return err
	}
	switch q.Change {
	case peerpb.ReshapeRequest_CHANGE_SPLIT:
		return t.split(ctx, q.AtKey)
	case peerpb.ReshapeRequest_CHANGE_MERGE:
		return t.merge(ctx)
	case peerpb.ReshapeRequest_CHANGE_ADD_PARTITION:
		return t.addPartition(ctx, ident.RangeID(q.Range))
	case peerpb.ReshapeRequest_CHANGE_ROLL:
		for _, r := range t.state.Load().activeRanges {
			if r.id == ident.RangeID(q.Range) {
				return r.rollNow(ctx)
			}
		}
		return nil // the range was replaced, and its children have new segments
	}
	return status.New(status.ProtocolViolation, "unknown range change kind %d", q.Change)
}

// rollNow acquires leadership if necessary, rolls the open segment, and waits until the new one is open.
func (r *Range) rollNow(ctx context.Context) error {
	open := r.Catalog().Open
	for {
		if err := r.EnsureLeader(ctx); err != nil {
			return err
		}
		part := r.lock()
		now, _, serving := part.Committed()
		if serving && open != nil && now.ID != open.ID {
			part.FlushAndUnlock()
			return nil
		}
		moved := r.watchState()
		r.leader.RollSegment(leader.Full)
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return err
		}
	}
}

// splitOrMerge replaces the ranges returned by pick with their children, using the catalog command built by
// command. One attempt has these steps:
//
//  1. Acquire leadership of every range, so that one process controls both sides of a merge.
//  2. Build the command once as a dry run, to reject invalid requests before writes are interrupted.
//  3. Freeze each range. Its end is fixed at its commit offset, and other appends are queued.
//  4. Propose the command. It seals the parents and opens the children atomically, and fails
//     with a conflict if a parent has changed since it was frozen.
//  5. Report the outcome to each range, and refresh the topic.
//
// On success, Refresh gives the children their parents' in-memory state and queued appends before it publishes
// them, which preserves the order of each key's records. On failure, the parents resume. If the outcome is
// unknown, they stay frozen until they have read it from the catalog, because the command could still be
// applied later (R4).
//
// Attempts that conflict with another change are retried.
func (t *Topic) splitOrMerge(
	ctx context.Context, pick func(*topicState) ([]*Range, error),
	command func([]catalog.Ending, []*catalog.Range) (catalog.Command, error),
) error {
	const attempts = 20
	var err error
	for range attempts {
		if err := t.deletedErr(); err != nil {
			return err
		}
		var ranges []*Range
		if ranges, err = pick(t.state.Load()); err != nil {
			return err
		}
		e := reshapeAttempt{t: t, ranges: ranges, command: command}
		if err = e.run(ctx); err == nil {
			return nil
		}
		if !errors.Is(err, catalog.ErrConflict) && !errors.Is(err, leader.ErrMoved) {
			return err
		}
		t.Refresh()
	}
	return status.New(status.Unavailable, "cannot split or merge while other changes to the topic's ranges keep interfering: %w", err)
}

// reshapeAttempt holds the state of one attempt to split a range or merge two.
type reshapeAttempt struct {
	t       *Topic
	ranges  []*Range
	command func([]catalog.Ending, []*catalog.Range) (catalog.Command, error)

	before    []*catalog.Range
	proposals []quorum.Proposal
}

func (e *reshapeAttempt) run(ctx context.Context) error {
	for _, r := range e.ranges {
		if err := r.EnsureLeader(ctx); err != nil {
			return err
		}
	}
	e.t.Refresh()
	if err := e.check(); err != nil {
		return err
	}
	for i, r := range e.ranges {
		p, err := r.freeze(ctx)
		if err != nil {
			for _, frozen := range e.ranges[:i] {
				frozen.thaw()
			}
			return err
		}
		e.proposals = append(e.proposals, p)
	}
	cmd, err := e.command(e.endings(), e.before)
	if err == nil {
		_, err = e.t.b.Propose(ctx, cmd)
	}
	e.reportOutcome(err)
	e.t.Refresh() // moves the parent ranges' queued appends to their children
	return err
}

// check validates a split or merge command before appends to its ranges are paused, and records the ranges'
// catalog entries.
func (e *reshapeAttempt) check() error {
	info := e.t.Info()
	for _, r := range e.ranges {
		cr, ok := info.Range(r.id)
		if !ok || cr.Sealed() {
			return leader.ErrMoved
		}
		e.before = append(e.before, cr)
	}
	_, err := e.command(make([]catalog.Ending, len(e.ranges)), e.before)
	return err
}

func (e *reshapeAttempt) endings() []catalog.Ending {
	ends := make([]catalog.Ending, len(e.ranges))
	for i, p := range e.proposals {
		ends[i] = catalog.Ending{Range: e.ranges[i].id, Epoch: p.Epoch, Version: p.Version, Open: p.Open, Seal: p.Seal}
	}
	return ends
}

// reportOutcome passes the result of a split or merge command to the ranges that paused their appends for it.
// If the outcome is unknown, they stay paused until they have read it from the catalog, because the command
// could still be applied (R4).
func (e *reshapeAttempt) reportOutcome(err error) {
	for i, r := range e.ranges {
		o := quorum.Outcome{Serial: e.proposals[i].Serial}
		if cr := e.t.b.catalogRange(e.t.id, r.id); cr != nil && status.CodeOf(err) != status.Unknown {
			o.Status, o.View = quorum.ProposalApplied, quorum.View{Range: cr}
			if err != nil {
				o.Status = quorum.ProposalRejected
			}
		}
		part := r.lock()
		part.Outcome(o)
		part.FlushAndUnlock()
	}
}

// freeze stops the range from appending and returns a proposal to seal it at its commit offset. Appends are
// queued while the range is frozen.
func (r *Range) freeze(ctx context.Context) (p quorum.Proposal, err error) {
	proposed := make(chan quorum.Proposal, 1)
	part := r.lock()
	moved := r.watchState()
	err = r.leader.Freeze(func(p quorum.Proposal) { proposed <- p })
	part.FlushAndUnlock()
	if err != nil {
		return p, err
	}
	select {
	case p := <-proposed:
		return p, nil
	case <-moved:
		// The wakeup may have been caused by freezing the range itself. In that case the proposal to seal the
		// range is already in the channel, so check for it before giving up.
		select {
		case p := <-proposed:
			return p, nil
		default:
			return p, leader.ErrMoved
		}
	case <-ctx.Done():
		r.thaw()
		return p, status.New(status.Canceled, "the split or merge was canceled: %w", ctx.Err())
	case <-r.b.ctx.Done():
		return p, errClosed
	}
}

// thaw lets a range accept appends again if it was paused for a split or merge that was never submitted to the
// catalog.
func (r *Range) thaw() {
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.Thaw()
}

// largest returns the active range with the most bytes. Ties go to the widest key range.
func (s *topicState) largest() *Range {
	return slices.MaxFunc(s.activeRanges, func(a, b *Range) int {
		return cmp.Or(cmp.Compare(a.storedBytes(), b.storedBytes()), cmp.Compare(a.keyRange.Last-a.keyRange.First, b.keyRange.Last-b.keyRange.First))
	})
}

// smallestPair returns the two adjacent active ranges with the smallest combined size. There must be at least
// two ranges.
func (s *topicState) smallestPair() []*Range {
	best := 0
	sum := func(i int) uint64 { return s.activeRanges[i].storedBytes() + s.activeRanges[i+1].storedBytes() }
	for i := 1; i+1 < len(s.activeRanges); i++ {
		if sum(i) < sum(best) {
			best = i
		}
	}
	return s.activeRanges[best : best+2]
}

// splitPoint returns the position that halves the bytes recently written to r. It falls back to the middle of
// the key range if the sample has fewer than two keys or cannot be read.
func (t *Topic) splitPoint(r *Range) ident.Position {
	if cr, ok := t.Info().Range(r.id); ok && cr.Open != nil {
		if at, ok := planner.Halve(t.log.Segments().RecentLoad(cr).Positions); ok {
			return at
		}
	}
	at, ok := r.keyRange.Middle()
	if !ok {
		return r.keyRange.First // too narrow to split; splitAt rejects this position
	}
	return at
}
