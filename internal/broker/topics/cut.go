package topics

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// This file connects package cut to the ranges of this broker, and to the other brokers.

// Cuts returns the broker's taker of consistent cuts.
func (b *Manager) Cuts() *cut.Taker { return b.cuts }

// rangeGate implements leader.Gate.
type rangeGate struct{ r *Range }

func (g rangeGate) Closed() bool {
	gate := g.r.b.cutHolds.gate
	return gate.Closed() && gate.Wait(g.r.resumeAppends)
}

func (g rangeGate) ReadOnly() bool { return g.r.b.ReadOnly() }

func (r *Range) resumeAppends() {
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.OnGateOpen()
}

// cutHolds is a broker's part in the cuts that any broker takes.
type cutHolds struct {
	b    *Manager
	gate *cut.Gate

	mu sync.Mutex
	// ranges lists the ranges that were active when each hold began. One that is split or merged during the hold must still
	// be reported. An entry expires with its hold.
	ranges map[cut.ID][]*Range
}

func newCutHolds(b *Manager) *cutHolds {
	observe := func(d time.Duration) { b.metrics.CutHold.Observe(d.Seconds()) }
	return &cutHolds{b: b, gate: cut.NewGate(observe), ranges: map[cut.ID][]*Range{}}
}

// begin closes the gate, unless limit is 0.
func (h *cutHolds) begin(id cut.ID, limit time.Duration) {
	if limit <= 0 {
		return
	}
	h.gate.Hold(id, limit)
	ranges := h.attachedRanges()
	h.mu.Lock()
	h.ranges[id] = ranges
	h.mu.Unlock()
	if !h.gate.Wait(func() { h.takeRanges(id) }) {
		h.takeRanges(id)
	}
}

func (h *cutHolds) attachedRanges() (list []*Range) {
	h.b.eachRange(func(r *Range) { list = append(list, r) })
	return list
}

func (h *cutHolds) takeRanges(id cut.ID) []*Range {
	h.mu.Lock()
	defer h.mu.Unlock()
	ranges := h.ranges[id]
	delete(h.ranges, id)
	return ranges
}

// acknowledgedTimeout is how long the end of a hold waits for appends that were acknowledged before they committed. The gate
// is open meanwhile.
const acknowledgedTimeout = cut.MaxHold / 2

// end reads the committed ends of all ranges that this process has led, and then opens the gate.
func (h *cutHolds) end(id cut.ID) (map[ident.RangeID]leader.Position, error) {
	type lateCommit struct {
		in  ident.RangeID
		at  leader.Position
		err error
	}
	ranges := append(h.takeRanges(id), h.attachedRanges()...)
	commits := make(map[ident.RangeID]leader.Position, len(ranges)/2)
	late, awaited := make(chan lateCommit, len(ranges)), 0
	err := h.gate.Release(id, func() {
		for _, r := range ranges {
			if _, read := commits[r.id]; read {
				continue
			}
			at, more := r.lastCommit(func(at leader.Position, err error) { late <- lateCommit{r.id, at, err} })
			if at.Segment != 0 {
				commits[r.id] = at
			}
			if more {
				awaited++
			}
		}
	})
	if err != nil {
		return nil, err
	}
	for timeout := time.After(acknowledgedTimeout); awaited > 0; awaited-- {
		select {
		case c := <-late:
			if c.err == nil {
				commits[c.in] = c.at
			}
		case <-timeout:
			return commits, nil // a failover could lose those appends too
		}
	}
	return commits, nil
}

// lastCommit returns the end of everything that this process has committed or shown to readers. If it has acknowledged
// more than that, lastCommit returns true and calls late with the outcome.
func (r *Range) lastCommit(late func(leader.Position, error)) (leader.Position, bool) {
	part := r.lock()
	defer part.Unlock() // an idle range stays idle
	at := r.leader.LastCommit()
	if open, _, serving := part.Committed(); serving && open.ID == at.Segment && open.OnlyOn(r.b.owner.Store) {
		at.End = max(at.End, r.t.highWatermarkOf(&catalog.Range{Open: &open}).End) // readers ask the store directly
	}
	return at, r.leader.AwaitAcknowledged(late)
}

func (h *cutHolds) handleHold(_ context.Context, q *peerpb.HoldRequest) (*peerpb.HoldResponse, error) {
	h.begin(membership.StoreOf(q.Cut), time.Duration(q.LimitUs)*time.Microsecond)
	return &peerpb.HoldResponse{Process: h.b.owner.Process[:]}, nil
}

func (h *cutHolds) handleRelease(_ context.Context, q *peerpb.HoldRequest) (*peerpb.ReleaseResponse, error) {
	commits, err := h.end(membership.StoreOf(q.Cut))
	res := &peerpb.ReleaseResponse{}
	for id, at := range commits {
		res.Ranges, res.Segments, res.Ends = append(res.Ranges, uint64(id)), append(res.Segments, uint64(at.Segment)), append(res.Ends, uint64(at.End))
	}
	return res, err
}

// cutCluster implements cut.Cluster.
type cutCluster struct{ host }

func (c cutCluster) Catalog() (root *catalog.State, topics []*catalog.Topic) {
	c.View(func(all *catalog.Catalog) { root, topics = all.Excerpt(nil), all.Topics() })
	return root, topics
}

func (c cutCluster) Site() catalog.Site { return c.b.control.Site() }

func (c cutCluster) ConfirmStopped(ctx context.Context, mode catalog.WriteMode) error {
	return c.b.ConfirmStopped(ctx, mode)
}

func (c cutCluster) Hold(ctx context.Context, at ident.StoreID, id cut.ID, limit time.Duration) (ident.Incarnation, error) {
	if at == c.Self() {
		c.b.cutHolds.begin(id, limit)
		return c.b.owner.Process, nil
	}
	if !c.Running(at) {
		return ident.Incarnation{}, leader.ErrNoLeader
	}
	res, err := rpc.HoldAppends.Call(ctx, c.b.rpc, at, &peerpb.HoldRequest{Cut: id[:], LimitUs: limit.Microseconds()})
	return membership.StoreOf(res.Process), err
}

func (c cutCluster) Release(ctx context.Context, at ident.StoreID, id cut.ID) (cut.Report, error) {
	if at == c.Self() {
		commits, err := c.b.cutHolds.end(id)
		return cut.Report{Commits: commits}, err
	}
	res, err := rpc.ReleaseAppends.Call(ctx, c.b.rpc, at, &peerpb.HoldRequest{Cut: id[:]})
	if err != nil {
		return cut.Report{}, err
	}
	if len(res.Segments) != len(res.Ranges) || len(res.Ends) != len(res.Ranges) {
		return cut.Report{}, status.New(status.ProtocolViolation, "the lists in a node's report for a cut differ in length")
	}
	commits := make(map[ident.RangeID]leader.Position, len(res.Ranges))
	for i, id := range res.Ranges {
		commits[ident.RangeID(id)] = leader.Position{Segment: ident.SegmentID(res.Segments[i]), End: ident.Offset(res.Ends[i])}
	}
	return cut.Report{Commits: commits}, nil
}

func (c cutCluster) AwaitLeader(ctx context.Context, topic *catalog.Topic, r ident.RangeID) error {
	t, err := c.b.LookupName(topic.Name)
	if err != nil {
		return err
	}
	return t.SyncRange(ctx, r)
}
