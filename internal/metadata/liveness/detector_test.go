package liveness

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
)

// cluster is the true state of some nodes, numbered from 1. Node 1 leads.
type cluster struct {
	size                 int
	dead, stalled, stuck []int
	// cut lists the pairs whose first node cannot connect to the second.
	cut [][2]int
}

func store(n int) ident.StoreID { return ident.StoreID{byte(n)} }

func (c cluster) connects(from, to int) bool {
	return from == to || !slices.Contains(c.cut, [2]int{from, to}) && !slices.Contains(c.dead, from) && !slices.Contains(c.dead, to)
}

func (c cluster) observations() (all []Observation) {
	for n := 1; n <= c.size; n++ {
		r := &Report{DiskStalled: slices.Contains(c.stalled, n)}
		for peer := 1; peer <= c.size; peer++ {
			if !c.connects(n, peer) {
				r.Failed.Outbound = append(r.Failed.Outbound, store(peer))
			}
			if !c.connects(peer, n) {
				r.Failed.Inbound = append(r.Failed.Inbound, store(peer))
			}
		}
		if !c.connects(n, 1) || slices.Contains(c.stuck, n) {
			r = nil
		}
		all = append(all, Observation{Store: store(n), Heard: c.connects(n, 1) || c.connects(1, n), Report: r})
	}
	return all
}

// lasts shows the cluster to the detector for the given time, and returns the last verdict.
func (c cluster) lasts(d *Detector, duration time.Duration) (v Verdict) {
	const step = 100 * time.Millisecond
	for range duration / step {
		v = d.Step(step, c.observations())
	}
	return v
}

func expect(t *testing.T, v Verdict, want string) {
	t.Helper()
	var got strings.Builder
	for _, s := range v.Live {
		fmt.Fprint(&got, s[0])
	}
	for _, f := range v.Faults {
		fmt.Fprintf(&got, " %d:%s", f.Store[0], f.Kind)
	}
	if got.String() != want {
		t.Errorf("the verdict is %q, want %q", got.String(), want)
	}
}

func newDetector() *Detector { return NewDetector(store(1), Verdict{}) }

func TestDetectorNamesFaultyNode(t *testing.T) {
	for name, tc := range map[string]struct {
		cluster
		want string
	}{
		"healthy":               {cluster{size: 3}, "123"},
		"dead":                  {cluster{size: 3, dead: []int{2}}, "13"},
		"disk":                  {cluster{size: 3, stalled: []int{2}}, "13 2:disk_stalled"},
		"leader's disk":         {cluster{size: 3, stalled: []int{1}}, "23 1:disk_stalled"},
		"stuck":                 {cluster{size: 3, stuck: []int{3}}, "12 3:node_unresponsive"},
		"cannot dial":           {cluster{size: 3, cut: [][2]int{{3, 1}, {3, 2}}}, "12 3:link_failed"},
		"cannot be dialed":      {cluster{size: 3, cut: [][2]int{{1, 3}, {2, 3}}}, "12 3:link_failed"},
		"link of followers":     {cluster{size: 3, cut: [][2]int{{2, 3}, {3, 2}}}, "13 2:link_failed"},
		"link to leader":        {cluster{size: 3, cut: [][2]int{{1, 3}, {3, 1}}}, "12 3:link_failed"},
		"one way from leader":   {cluster{size: 3, cut: [][2]int{{1, 2}}}, "13 2:link_failed"},
		"disk explains link":    {cluster{size: 3, stalled: []int{3}, cut: [][2]int{{2, 3}}}, "12 3:disk_stalled"},
		"common end of links":   {cluster{size: 5, cut: [][2]int{{2, 5}, {3, 5}}}, "1234 5:link_failed"},
		"two disks of three":    {cluster{size: 3, stalled: []int{2, 3}}, "123 2:disk_stalled 3:disk_stalled"},
		"disk beside dead node": {cluster{size: 3, dead: []int{2}, stalled: []int{3}}, "13 3:disk_stalled"},
	} {
		t.Run(name, func(t *testing.T) { expect(t, tc.lasts(newDetector(), 3*time.Second), tc.want) })
	}
}

var (
	healthy = cluster{size: 3}
	hung    = cluster{size: 3, stalled: []int{3}}
)

func TestBriefSymptomsAreIgnored(t *testing.T) {
	d := newDetector()
	for range 5 {
		expect(t, hung.lasts(d, ConfirmAfter), "123")
		healthy.lasts(d, time.Second)
	}
}

func TestPauseOfLeaderConfirmsNoSymptom(t *testing.T) {
	d := newDetector()
	hung.lasts(d, time.Second)
	expect(t, d.Step(time.Minute, hung.observations()), "123")
}

func TestProbationDoublesWithEachRelapse(t *testing.T) {
	d := newDetector()
	expectProbation := func(probation time.Duration) {
		t.Helper()
		hung.lasts(d, 3*time.Second)
		expect(t, healthy.lasts(d, probation-time.Second), "12 3:disk_stalled")
		expect(t, healthy.lasts(d, time.Second), "123")
	}
	for _, seconds := range []time.Duration{5, 10, 20, 40, 40} {
		expectProbation(seconds * time.Second)
	}
	healthy.lasts(d, relapseWindow)
	expectProbation(5 * time.Second)
}

func TestProbationEndsIfNodeIsNeededForMajority(t *testing.T) {
	d := newDetector()
	hung.lasts(d, 3*time.Second)
	expect(t, cluster{size: 3, dead: []int{2}}.lasts(d, time.Second), "13")
}

func TestNewLeaderBlamesSameEndOfLink(t *testing.T) {
	d := NewDetector(store(1), Verdict{Live: []ident.StoreID{store(1), store(2)}, Faults: []Fault{{Store: store(3), Kind: LinkFailed}}})
	for range 20 {
		expect(t, cluster{size: 3, cut: [][2]int{{2, 3}, {3, 2}}}.lasts(d, time.Second), "12 3:link_failed")
	}
}

func TestHealthyNodesReachEachOtherAndVerdictIsStable(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := cluster{size: rapid.IntRange(3, 7).Draw(t, "size")}
		node := rapid.IntRange(1, c.size)
		for range rapid.IntRange(1, 2).Draw(t, "cuts") {
			c.cut = append(c.cut, [2]int{node.Draw(t, "from"), node.Draw(t, "to")})
		}
		d := newDetector()
		v := c.lasts(d, 3*time.Second)
		for _, a := range v.Live {
			for _, b := range v.Live {
				if v.FaultOf(a) == nil && v.FaultOf(b) == nil && !c.connects(int(a[0]), int(b[0])) {
					t.Fatalf("nodes %d and %d both count as healthy", a[0], b[0])
				}
			}
		}
		if later := c.lasts(d, 10*time.Second); !slices.Equal(later.Live, v.Live) {
			t.Fatalf("the live nodes changed from %v to %v", v.Live, later.Live)
		}
	})
}
