package balancer

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

const (
	// cooldownSamples is the minimum number of load samples between two attempts to move the leader of a range.
	cooldownSamples = 12
	// maxConcurrentMoves limits the leadership transfers in flight. Each delays its range's appends for one catalog command, so
	// they should not queue behind each other.
	maxConcurrentMoves = 8
)

// leaderMover gives leaders to other nodes, as its planner decides.
type leaderMover struct {
	cfg     Config
	metrics *metrics
	planner planner.LeaderPlanner
	// cooldown holds, for each range, the number of sampling intervals that must pass before its leader may move again.
	cooldown map[ident.RangeID]int
}

// countSample shortens the cooldowns by one sampling interval.
func (m *leaderMover) countSample() {
	for id, n := range m.cooldown {
		if m.cooldown[id] = n - 1; n <= 1 {
			delete(m.cooldown, id)
		}
	}
}

// balance plans the next moves and carries them out. measured lists the ranges of the last load sample.
func (m *leaderMover) balance(ctx context.Context, measured []ledRange) {
	members := m.cfg.Members
	handles := map[ident.RangeID]*topics.Range{}
	describe := func(r *topics.Range, weight uint64) planner.RangeLoad {
		handles[r.ID()] = r
		info := r.Topic().Info()
		return planner.RangeLoad{
			Range: r.Catalog(), Rate: weight, Large: planner.CostlyToIndex(info, r.OpenBytes()),
			Pinned: m.cooldown[r.ID()] > 0 || info.Name.IsInternal(),
		}
	}
	view := planner.LeaderView{
		Self: m.cfg.Self, Nodes: m.cfg.Topics.Nodes(), Usable: members.CanTakeLeaders, Load: members.Load, Generation: members.Generation(),
		Idle: func() (idle []planner.RangeLoad) {
			for _, r := range m.cfg.Topics.OwnedRanges() {
				if handles[r.ID()] == nil {
					idle = append(idle, describe(r, 0))
				}
			}
			return idle
		},
	}
	if census := m.cfg.Topics.Leaders(); census.Spreads() {
		view.Census = census.Counts()
	}
	for _, l := range measured {
		view.Busy = append(view.Busy, describe(l.r, l.weight))
	}
	if moves := m.planner.Next(&view); len(moves) > 0 {
		m.execute(ctx, moves, handles)
	}
}

func (m *leaderMover) execute(ctx context.Context, moves []planner.Move, handles map[ident.RangeID]*topics.Range) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	var moved atomic.Int64
	var moving errgroup.Group
	moving.SetLimit(maxConcurrentMoves)
	for _, move := range moves {
		if ctx.Err() != nil {
			break // the next plan has the rest
		}
		m.cooldown[move.Range.ID] = cooldownSamples
		moving.Go(func() error {
			if m.transfer(ctx, handles[move.Range.ID], move.To) {
				moved.Add(1)
			}
			return nil
		})
	}
	_ = moving.Wait() // the goroutines always return nil
	m.metrics.changes.WithLabelValues("leader").Add(float64(moved.Load()))
	m.cfg.Log.Info("transferred range leadership to less loaded nodes", "ranges", moved.Load(), "left", len(moves)-int(moved.Load()))
}

// transfer reports whether it has moved the range. It checks the target again, because a long plan can outlast a node.
func (m *leaderMover) transfer(ctx context.Context, r *topics.Range, to catalog.Owner) bool {
	if !m.cfg.Members.CanTakeLeaders(to.Store) {
		return false
	}
	moved, err := r.GiveAway(ctx, to)
	if err != nil && !r.Retired() {
		m.cfg.Log.Warn("failed to transfer leadership", "topic", r.Topic().Name(), "range", r.ID(), "err", err)
	}
	return moved
}
