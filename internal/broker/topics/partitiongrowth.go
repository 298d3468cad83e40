package topics

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// growthStallTimeout is how long a request to add partitions waits for the next one. It outlasts a failover.
const growthStallTimeout = 20 * time.Second

// errAlreadySplit ends an attempt to add a partition that another attempt has added.
var errAlreadySplit = errors.New("the range has been split already")

// grow adds one partition after another until the topic has at least n. The catalog determines each step, so an interrupted call leaves
// nothing to clean up, and concurrent calls do not add too many.
func (t *Topic) grow(ctx context.Context, n uint32) (err error) {
	defer t.onTopicChanged()
	for have, progressed := uint32(0), time.Now(); ; t.Refresh() {
		state := t.state.Load()
		if now := state.Info.Settings.Partitions; now > have {
			have, progressed = now, time.Now()
		}
		switch code := status.CodeOf(err); {
		case have >= n:
			return nil
		case t.Gone() || code == status.TopicNotFound:
			return status.New(status.TopicNotFound, "topic %q was deleted", t.Name())
		case code == status.LimitReached || code == status.DiskFull:
			return status.New(code, "topic %s has only %d of %d partitions: %w", t.Name(), have, n, err)
		case ctx.Err() != nil || t.b.ctx.Err() != nil || time.Since(progressed) > growthStallTimeout:
			t.b.log.Warn("stopped adding partitions", "topic", t.Name(), "partitions", have, "requested", n, "err", cmp.Or(err, ctx.Err()))
			return status.New(status.Timeout, "topic %s has only %d of %d partitions so far: repeat the request to add the others", t.Name(), have, n)
		}
		if err = state.activeRange(state.Info.NextToSplit().KeyRange.First).addPartitionOnLeader(ctx); err != nil {
			tasks.Pause(ctx, leader.RetryInterval)
		}
	}
}

func (r *Range) addPartitionOnLeader(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	q := &peerpb.ReshapeRequest{Topic: r.t.name.String(), Change: peerpb.ReshapeRequest_CHANGE_ADD_PARTITION, Range: uint64(r.id)}
	return r.reshapeOnLeader(ctx, q, func(ctx context.Context) error { return r.t.addPartition(ctx, r.id) })
}

// addPartition splits a range for a new partition, if it is still catalog.Topic.NextToSplit.
func (t *Topic) addPartition(ctx context.Context, id ident.RangeID) error {
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	if t.Refresh(); t.Info().NextToSplit().ID != id { // this broker may not have seen the previous step
		if err := t.barrier(ctx); err != nil {
			return err
		}
		t.Refresh()
	}
	var partitions uint32
	var at ident.Position
	err := t.splitOrMerge(ctx, func(state *topicState) ([]*Range, error) {
		cr := state.Info.NextToSplit()
		if cr.ID != id {
			return nil, errAlreadySplit
		}
		partitions = state.Info.Settings.Partitions + 1
		at, _ = cr.KeyRange.Middle() // the widest range has many positions
		return []*Range{state.activeRange(at)}, nil
	}, func(ends []catalog.Ending, ranges []*catalog.Range) (catalog.Command, error) {
		cmd := t.splitCommand(ranges[0], ends[0], at)
		cmd.Partitions = partitions
		return cmd, nil
	})
	switch {
	case err == nil:
		t.ActiveRange(at).spreadNewPartition(ctx)
	case !errors.Is(err, errAlreadySplit):
		return err
	}
	return nil
}

// spreadNewPartition gives a partition that this broker has just added to the node that leads the fewest of its topic. The balancer
// looks only at the nodes' totals, and never moves a range that has a single replica.
func (r *Range) spreadNewPartition(ctx context.Context) {
	b, others := r.b, planner.Census{}
	others.Add(r.t.Info())
	others.Adjust(b.owner.Store, planner.LeaderCount{Led: -1})
	to := planner.FirstLeaders(b.Nodes(), b.members.CanTakeLeaders, others, b.owner, uint64(r.id), 1)[0]
	if to == b.owner {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	if _, err := r.GiveAway(ctx, to); err != nil && !r.Retired() {
		b.log.Warn("failed to transfer the leadership of a new partition", "topic", r.t.Name(), "range", r.id, "err", err)
	}
}
