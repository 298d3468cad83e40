package planner

import (
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const mib = 1 << 20

// leaderWorld is a cluster in which every node runs a LeaderPlanner.
type leaderWorld struct {
	nodes      []*catalog.Node
	planners   []LeaderPlanner
	ranges     []*RangeLoad
	generation uint64
	// moves counts the moves of each range.
	moves map[ident.RangeID]int
}

func newLeaderWorld(nodes int) *leaderWorld {
	return &leaderWorld{nodes: anywhere(nodes), planners: make([]LeaderPlanner, nodes), moves: map[ident.RangeID]int{}}
}

// add gives a node n ranges with the given write rate. Their replicas are on that node and the next two.
func (w *leaderWorld) add(node, n int, rate uint64) (added []*RangeLoad) {
	for range n {
		r := &catalog.Range{ID: ident.RangeID(len(w.ranges) + 1), Owner: ownerOf(w.nodes[node]), Open: &catalog.OpenSegment{}}
		for i := range min(3, len(w.nodes)) {
			r.Open.Replicas = append(r.Open.Replicas, w.nodes[(node+i)%len(w.nodes)].Store)
		}
		w.ranges = append(w.ranges, &RangeLoad{Range: r, Rate: Load{Rate: rate}.Weight()})
	}
	return w.ranges[len(w.ranges)-n:]
}

func (w *leaderWorld) view(node int) *LeaderView {
	self, loads := w.nodes[node].Store, map[ident.StoreID]uint64{}
	var idle []RangeLoad
	v := &LeaderView{
		Self: self, Nodes: w.nodes, Usable: everybody, Census: Census{}, Generation: w.generation,
		Load: func(s ident.StoreID) uint64 { return loads[s] }, Idle: func() []RangeLoad { return idle },
	}
	for _, l := range w.ranges {
		v.Census.Add(&catalog.Topic{Ranges: []*catalog.Range{l.Range}})
		switch loads[l.Range.Owner.Store] += l.Rate; {
		case l.Range.Owner.Store != self:
		case l.Rate > 0:
			v.Busy = append(v.Busy, *l)
		default:
			idle = append(idle, *l)
		}
	}
	return v
}

// sample lets every node plan once, and returns the number of moves. If together is set, no node sees the moves of the others.
func (w *leaderWorld) sample(together bool) (n int) {
	var planned []Move
	for i := range w.nodes {
		if planned = append(planned, w.planners[i].Next(w.view(i))...); together && i < len(w.nodes)-1 {
			continue
		}
		for _, m := range planned {
			m.Range.Owner = m.To
			w.moves[m.Range.ID]++
		}
		n, planned = n+len(planned), nil
	}
	return n
}

// settle takes samples until nothing has moved for a long time, and reports whether that happened.
func (w *leaderWorld) settle(together bool) bool {
	quiet := 0
	for i := 0; i < 300 && quiet < 3*SettleSamples; i++ {
		quiet = extendStreak(quiet, w.sample(together) == 0)
	}
	return quiet == 3*SettleSamples
}

func (w *leaderWorld) counts() []int { return countsOf(w.view(0).Census, len(w.nodes)) }

func (w *leaderWorld) loads() (loads []uint64) {
	for _, n := range w.nodes {
		loads = append(loads, w.view(0).Load(n.Store))
	}
	return loads
}

func TestLeadersConvergeAndThenStay(t *testing.T) {
	rates := rapid.SampledFrom([]uint64{0, 0, 1 << 10, 10 << 10, 40 << 10, 300 << 10, mib, 7 * mib, 100 * mib})
	rapid.Check(t, func(t *rapid.T) {
		w, together := newLeaderWorld(rapid.IntRange(2, 6).Draw(t, "nodes")), rapid.Bool().Draw(t, "together")
		for range rapid.IntRange(1, 6).Draw(t, "groups") {
			kind := rapid.SampledFrom([]string{"plain", "plain", "plain", "large", "fixed"}).Draw(t, "kind")
			for _, l := range w.add(rapid.IntRange(0, len(w.nodes)-1).Draw(t, "node"), rapid.IntRange(1, 30).Draw(t, "ranges"), rates.Draw(t, "rate")) {
				if l.Large = kind == "large"; kind == "fixed" {
					l.Range.Open.Replicas = l.Range.Open.Replicas[:1]
				}
			}
		}
		busiest := slices.Max(w.loads())
		if !w.settle(together) {
			t.Fatalf("leaders keep moving; the nodes lead %v ranges with the loads %v", w.counts(), w.loads())
		}
		for _, l := range w.ranges {
			if r := l.Range; (l.Large || isFixed(r)) && !r.Open.On(r.Owner.Store) {
				t.Fatalf("range %d has left its replicas", r.ID)
			}
		}
		if !together && slices.Max(w.loads()) > busiest {
			t.Fatalf("the highest load has risen from %d to %d", busiest, slices.Max(w.loads()))
		}
	})
}

func TestNoisyLoadMovesNoLeaders(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w, rate := newLeaderWorld(3), rapid.Uint64Range(0, 10*mib).Draw(t, "rate")
		for node := range w.nodes {
			w.add(node, 5, rate)
		}
		for i := range 20 {
			for _, l := range w.ranges {
				l.Rate = Load{Rate: rate * rapid.Uint64Range(90, 110).Draw(t, "percent") / 100}.Weight()
			}
			if i%SettleSamples > 0 { // a burst that is shorter than SettleSamples
				w.ranges[0].Rate, w.ranges[1].Rate = 100*mib, 100*mib
			}
			if w.sample(false) > 0 {
				t.Fatalf("leaders moved in sample %d", i)
			}
		}
	})
}

func TestEachLeaderMovesAtMostOnce(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int
		setUp func(*leaderWorld)
		want  []int
	}{
		"all on one node":  {3, func(w *leaderWorld) { w.add(0, 60, 0) }, []int{20, 20, 20}},
		"within tolerance": {3, func(w *leaderWorld) { w.add(0, 21, 0); w.add(1, 20, 0); w.add(2, 19, 0) }, []int{21, 20, 19}},
		"new nodes":        {5, func(w *leaderWorld) { w.add(0, 20, 0); w.add(1, 20, 0); w.add(2, 20, 0) }, []int{12, 12, 12, 12, 12}},
		"lightly used":     {3, func(w *leaderWorld) { w.add(0, 30, 10<<10); w.add(1, 30, 10<<10) }, []int{20, 20, 20}},
		"busy and idle": {3, func(w *leaderWorld) {
			for node := range 2 {
				w.add(node, 15, mib)
				w.add(node, 15, 0)
			}
		}, []int{20, 20, 20}},
		"idle ones stay beside a very busy one": {3, func(w *leaderWorld) {
			w.add(0, 1, 100*mib)
			w.add(0, 9, 0)
			w.add(1, 10, 0)
			w.add(2, 10, 0)
		}, []int{10, 10, 10}},
		"single replicas do not block the others": {3, func(w *leaderWorld) {
			for _, l := range w.add(0, 100, 0) {
				l.Range.Open.Replicas = l.Range.Open.Replicas[:1]
			}
			w.add(1, 30, 0)
		}, []int{100, 15, 15}},
	} {
		for _, together := range []bool{false, true} {
			w := newLeaderWorld(c.nodes)
			c.setUp(w)
			if !w.settle(together) || !slices.Equal(w.counts(), c.want) {
				t.Errorf("%s: the nodes lead %v ranges, want %v", name, w.counts(), c.want)
			}
			for id, n := range w.moves {
				if n > 1 {
					t.Errorf("%s: range %d moved %d times", name, id, n)
				}
			}
		}
	}
}

func TestLeadersWaitForStableMembership(t *testing.T) {
	w := newLeaderWorld(3)
	w.add(0, 30, 0)
	for i := range 10 * SettleSamples {
		if i%(SettleSamples-1) == 0 {
			w.generation++
		}
		if w.sample(false) > 0 {
			t.Fatal("leaders moved while nodes were restarting")
		}
	}
}

func TestRequestEvensOutLargeRangesAtOnce(t *testing.T) {
	w := newLeaderWorld(3)
	for _, l := range w.add(0, 3, 0) {
		l.Large = true
	}
	if w.settle(false); len(w.moves) > 0 {
		t.Fatal("large idle ranges moved without a request")
	}
	w.planners[0].Request()
	if w.sample(false); !slices.Equal(w.counts(), []int{1, 1, 1}) {
		t.Errorf("the nodes lead %v ranges", w.counts())
	}
}

func TestRequestsWeighAsLoad(t *testing.T) {
	l := Load{}.Next(time.Second, Totals{}, 0).Next(6*time.Second, Totals{Bytes: 5000, Requests: 5000}, 0)
	if want := uint64(1000 + 1000*requestWeight); l.Weight() != want {
		t.Errorf("weight %d, want %d", l.Weight(), want)
	}
}
