package cut_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/cut"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

const (
	// writeTime is the time from the gate to the commit. Many writes fit into the time of one request.
	writeTime = 100 * time.Microsecond
	ms        = time.Millisecond
)

// node is a broker of the model. A request takes delay in each direction, and reading its ends takes readTime.
type node struct {
	catalog.Owner
	gate            *cut.Gate
	delay, readTime time.Duration
	down            bool
	longestHold     time.Duration
	commits         map[ident.RangeID]leader.Position
}

// write is the location of one write.
type write struct {
	topic int
	at    leader.Position
}

// cluster models three nodes that each lead a topic with one range. One client writes to the topics in turn, and starts
// each write when the previous one is acknowledged. A consistent cut therefore has a prefix of the writes.
type cluster struct {
	t     *testing.T
	nodes []*node
	// beforeBarrier, if not nil, runs at the start of each barrier.
	beforeBarrier func()
	site          catalog.Site
	// confirm is the body of ConfirmStopped.
	confirm func() error

	mu sync.Mutex
	// topics is the true catalog, and synced the taker's copy as of its last barrier.
	topics, synced []*catalog.Topic
	writes         []write
	lastSegment    ident.SegmentID
}

func inCluster(t *testing.T, f func(*cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, lastSegment: 3}
		for i := range 3 {
			n := &node{delay: time.Duration(i*i) * ms, commits: map[ident.RangeID]leader.Position{}}
			n.Owner = catalog.Owner{Store: ident.NewIncarnation(), Process: ident.NewIncarnation()}
			n.gate = cut.NewGate(func(d time.Duration) { n.longestHold = max(n.longestHold, d) })
			name, _ := catalog.ParseInternalName(fmt.Sprint("t", i))
			r := &catalog.Range{ID: ident.RangeID(i + 1), Owner: n.Owner, Open: &catalog.OpenSegment{ID: ident.SegmentID(i + 1)}}
			c.nodes, c.topics = append(c.nodes, n), append(c.topics, &catalog.Topic{ID: ident.NewIncarnation(), Name: name, Ranges: []*catalog.Range{r}})
		}
		f(c)
		<-time.After(cut.MaxHold)
	})
}

// during runs the step repeatedly until the returned function is called.
func during(step func(i int)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			step(i)
		}
	})
	return func() { cancel(); running.Wait() }
}

func (c *cluster) write(i int) {
	topic := i % len(c.nodes)
	c.mu.Lock()
	n := c.node(c.topics[topic].Ranges[0].Owner.Store)
	c.mu.Unlock()
	for opened := make(chan struct{}); n.gate.Wait(func() { opened <- struct{}{} }); {
		<-opened
	}
	c.mu.Lock()
	r := c.topics[topic].Ranges[0]
	at := leader.Position{Segment: r.Open.ID, End: max(n.commits[r.ID].End, r.Open.Base) + 1}
	n.commits[r.ID], c.writes = at, append(c.writes, write{topic, at})
	c.mu.Unlock()
	<-time.After(writeTime)
}

// roll seals a topic's open segment, and has the owner start the next one.
func (c *cluster) roll(topic int, owner *node) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, r := *c.topics[topic], *c.topics[topic].Ranges[0]
	end := max(c.node(r.Owner.Store).commits[r.ID].End, r.Open.Base)
	r.Segments = append(slices.Clone(r.Segments), catalog.SealedSegment{OpenSegment: *r.Open, Seal: catalog.Seal{End: end}})
	c.lastSegment++
	r.Open, r.Owner = &catalog.OpenSegment{ID: c.lastSegment, Base: end}, owner.Owner
	owner.commits[r.ID] = leader.Position{Segment: r.Open.ID, End: end}
	t.Ranges = []*catalog.Range{&r}
	c.topics[topic] = &t
}

func (c *cluster) node(at ident.StoreID) *node {
	return c.nodes[slices.IndexFunc(c.nodes, func(n *node) bool { return n.Store == at })]
}

func (c *cluster) Barrier(ctx context.Context) error {
	if c.beforeBarrier != nil {
		c.beforeBarrier()
	}
	c.mu.Lock()
	c.synced = slices.Clone(c.topics)
	c.mu.Unlock()
	tasks.Pause(ctx, ms)
	return ctx.Err()
}

func (c *cluster) Site() catalog.Site { return c.site }

func (c *cluster) ConfirmStopped(context.Context, catalog.WriteMode) error { return c.confirm() }

func (c *cluster) Catalog() (*catalog.State, []*catalog.Topic) { return catalog.New(), c.synced }

// call delivers a request to a node, whether or not the caller still waits for the response.
func (c *cluster) call(ctx context.Context, n *node, serve func() error) error {
	done := make(chan error, 1)
	if delay := n.delay; !n.down {
		time.AfterFunc(delay, func() {
			err := serve()
			time.AfterFunc(delay, func() { done <- err })
		})
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *cluster) Hold(ctx context.Context, at ident.StoreID, id cut.ID, limit time.Duration) (ident.Incarnation, error) {
	n := c.node(at)
	return n.Process, c.call(ctx, n, func() error {
		if limit > 0 {
			n.gate.Hold(id, limit)
		}
		return nil
	})
}

func (c *cluster) Release(ctx context.Context, at ident.StoreID, id cut.ID) (cut.Report, error) {
	n, commits := c.node(at), map[ident.RangeID]leader.Position{}
	readTime := n.readTime
	return cut.Report{Commits: commits}, c.call(ctx, n, func() error {
		return n.gate.Release(id, func() {
			<-time.After(readTime)
			c.mu.Lock()
			defer c.mu.Unlock()
			for r, at := range n.commits {
				commits[r] = at
			}
		})
	})
}

// AwaitLeader fails over the second topic. The others have one replica.
func (c *cluster) AwaitLeader(_ context.Context, _ *catalog.Topic, r ident.RangeID) error {
	if r != 2 {
		return errors.New("no replica")
	}
	c.roll(1, c.nodes[0])
	return nil
}

// expectConsistentCuts takes cuts while the client writes.
func (c *cluster) expectConsistentCuts() {
	c.t.Helper()
	defer during(c.write)()
	for range 5 {
		<-time.After(ms + writeTime)
		c.mu.Lock()
		acknowledged := len(c.writes)
		c.mu.Unlock()
		taken, err := cut.NewTaker(c).Take(c.t.Context())
		if err != nil || len(taken.Unavailable) > 0 {
			c.t.Errorf("got %+v, %v, want a complete cut", taken, err)
			return
		}
		c.mu.Lock()
		has := func(w write) bool {
			t, _ := taken.State.Topic(c.topics[w.topic].ID)
			return w.at.End <= taken.Ends[t.Ranges[0].Open.ID]
		}
		missing := slices.IndexFunc(c.writes, func(w write) bool { return !has(w) })
		if missing >= 0 && (missing < acknowledged || slices.ContainsFunc(c.writes[missing:], has)) {
			c.t.Errorf("the cut lacks write %d, but has a later one or began after %d writes", missing, acknowledged)
		}
		c.mu.Unlock()
	}
}

func TestCutHasPrefixOfDependentWrites(t *testing.T) {
	inCluster(t, func(c *cluster) {
		for _, n := range c.nodes {
			n.delay, n.readTime = ms, ms
		}
		c.nodes[2].readTime = 3 * ms
		c.expectConsistentCuts()
		for i, n := range c.nodes {
			if n.longestHold > 6*ms {
				t.Errorf("node %d held writes for %v, want at most a round trip, a barrier and its own read", i, n.longestHold)
			}
		}
	})
}

func TestCutSucceedsWhileSegmentsRoll(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.beforeBarrier = func() { time.AfterFunc(ms/2, func() { c.roll(2, c.nodes[2]) }) } // just after each read of the catalog
		c.expectConsistentCuts()
	})
}

// The last node keeps writing to new segments after the others are held.
func TestCutReadsCatalogAfterLastHold(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.nodes[1].delay = c.nodes[2].delay
		c.nodes[0].delay = c.nodes[2].delay
		defer during(func(int) { c.roll(0, c.nodes[0]); <-time.After(ms / 2) })()
		c.expectConsistentCuts()
	})
}

func TestExpiredHoldVoidsAttempt(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.nodes[2].readTime = 100 * ms
		c.expectConsistentCuts()
	})
}

// A node responds to the survey at once, and to the next requests only after the limit.
func TestCutWaitsForEveryHold(t *testing.T) {
	inCluster(t, func(c *cluster) {
		slow := slowOnce{c, map[cut.ID]bool{}}
		defer during(c.write)()
		if _, err := cut.NewTaker(slow).Take(c.t.Context()); err != nil || len(slow.attempts) != 2 {
			t.Errorf("got %v after %d attempts, want a cut from the second", err, len(slow.attempts))
		}
	})
}

// slowOnce loses the last node's response to the first hold.
type slowOnce struct {
	*cluster
	attempts map[cut.ID]bool
}

func (s slowOnce) Hold(ctx context.Context, at ident.StoreID, id cut.ID, limit time.Duration) (ident.Incarnation, error) {
	process, err := s.cluster.Hold(ctx, at, id, limit)
	if limit > 0 && at == s.nodes[2].Store {
		if s.attempts[id] = true; len(s.attempts) == 1 {
			return ident.Incarnation{}, errors.New("connection reset")
		}
	}
	return process, err
}

func TestDeadNodeHoldsNobodyUp(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.nodes[1].down, c.nodes[2].down = true, true
		taken, err := cut.NewTaker(c).Take(c.t.Context())
		if err != nil || !slices.Equal(taken.Unavailable, []ident.TopicID{c.topics[2].ID}) || len(taken.Ends) != 2 {
			t.Fatalf("got %+v, %v, want a cut of the first two topics", taken, err)
		}
		if held := c.nodes[0].longestHold; held > ms {
			t.Errorf("the live node held writes for %v, want only for the barrier", held)
		}
	})
}

// A range moves, after the survey, to a node that led nothing and is therefore not held.
func TestCutCoversRangeThatHasJustMoved(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.roll(2, c.nodes[0])
		barriers := 0
		c.beforeBarrier = func() {
			if barriers++; barriers == 2 {
				c.roll(2, c.nodes[2])
			}
		}
		if taken, err := cut.NewTaker(c).Take(c.t.Context()); err != nil || len(taken.Unavailable) > 0 || len(taken.Ends) != 3 {
			t.Errorf("got %+v, %v, want a complete cut", taken, err)
		}
	})
}

func TestRestartedOwnerLeavesEndToCopier(t *testing.T) {
	inCluster(t, func(c *cluster) {
		c.write(0)
		c.nodes[0].Process, c.nodes[0].commits = ident.NewIncarnation(), nil
		taken, err := cut.NewTaker(c).Take(c.t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if end, ok := taken.Ends[1]; ok || len(taken.Unavailable) > 0 {
			t.Errorf("the segment ends at %d, with %d unavailable topics; the new process cannot know its end", end, len(taken.Unavailable))
		}
	})
}

func TestTakerRestsBetweenHolds(t *testing.T) {
	inCluster(t, func(c *cluster) {
		taker, began := cut.NewTaker(c), time.Now()
		for range 11 {
			if _, err := taker.Take(c.t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if held := 10 * c.nodes[0].longestHold; time.Since(began) < 10*held {
			t.Errorf("writes were held for %v of %v, want at most a tenth", held, time.Since(began))
		}
	})
}

func TestGateOpensAfterLastHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var closedFor time.Duration
		g, opened := cut.NewGate(func(d time.Duration) { closedFor = d }), make(chan struct{})
		g.Hold(cut.ID{1}, time.Hour)
		g.Hold(cut.ID{2}, ms)
		g.Wait(func() { close(opened) })
		if err := g.Release(cut.ID{2}, func() {}); err != nil || !g.Closed() {
			t.Errorf("after one of two releases: %v, closed %t", err, g.Closed())
		}
		if <-opened; closedFor != cut.MaxHold || g.Closed() {
			t.Errorf("a hold that nobody released lasted %v, want %v", closedFor, cut.MaxHold)
		}
	})
}

func TestShelfForgetsOldCuts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s cut.Shelf
		for i := range 5 {
			s.Put(&cut.Cut{ID: cut.ID{byte(i)}})
		}
		if s.Get(cut.ID{0}) != nil || s.Get(cut.ID{1}) == nil || s.Get(cut.ID{1}) != nil {
			t.Error("the shelf must have each of the newest four cuts once")
		}
		if <-time.After(2 * time.Minute); s.Get(cut.ID{4}) != nil {
			t.Error("the shelf still has a cut after two minutes")
		}
	})
}

func TestCutIsFinalOnlyWithProofThatStillHolds(t *testing.T) {
	for name, x := range map[string]struct {
		after catalog.Site
		err   error
		final bool
	}{
		"confirmed":        {after: catalog.Site{Mode: 1}, final: true},
		"unconfirmed":      {after: catalog.Site{Mode: 1}, err: errors.New("busy")},
		"resuming":         {after: catalog.Site{Mode: 1, Resuming: true}},
		"off and on again": {after: catalog.Site{Mode: 3}},
	} {
		inCluster(t, func(c *cluster) {
			c.site.Mode, c.confirm = 1, func() error { c.site = x.after; return x.err }
			if taken, err := cut.NewTaker(c).Take(c.t.Context()); err != nil || taken.Final != x.final {
				c.t.Errorf("%s: got %+v and %v, want Final=%t", name, taken, err, x.final)
			}
		})
	}
}
