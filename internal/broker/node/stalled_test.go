package node_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// drainWithNodeDown stops n2, and starts to drain n1 once n2 is reported as down.
func (c *testCluster) drainWithNodeDown(t *testing.T, poll *time.Ticker) {
	b := c.nodes[0].Broker
	t.Helper()
	eventually(t, "the voters are settled", func() bool { return b.InSync(t.Context()) == nil })
	if err := c.nodes[2].Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the node is down", func() bool {
		<-poll.C
		n, _ := nodeOf(t, b, "n2")
		return !n.Alive
	})
	if err := b.DrainNode(t.Context(), "n1", true); err != nil {
		t.Fatal(err)
	}
}

// With one of four nodes down, a drain would leave two live copies. It waits and reports why. A fifth node lets it
// finish although the other node is still down.
func TestDrainWhileAnotherNodeIsDown(t *testing.T) {
	t.Parallel()
	c := &testCluster{t: t, maintenance: 100 * time.Millisecond}
	c.grow(3)
	b := c.nodes[0].Broker
	create(t, b, "t", map[string]string{"segment-bytes": "64KiB"})
	want := big(10)
	produceAll(t, b, "t", want)
	c.grow(1)
	// A range waits 10 s between two changes of its replicas, and polling at full speed for that long is expensive.
	poll := time.NewTicker(200 * time.Millisecond)
	defer poll.Stop()
	c.drainWithNodeDown(t, poll)
	stalled := func(p *quirev1.Problem) bool {
		return p.Kind == "drain_stalled" && p.Node == "n1" && strings.HasSuffix(p.Cause, "down: n2")
	}
	eventually(t, "the status reports the stalled drain", func() bool {
		<-poll.C
		_, s := nodeOf(t, b, "n1")
		return slices.ContainsFunc(s.Problems(), stalled)
	})
	c.grow(1)
	eventually(t, "the node is drained", func() bool {
		<-poll.C
		n, s := nodeOf(t, b, "n1")
		return n.Leads+n.Copies == 0 && s.UnhealthyTopics == 0 && !slices.ContainsFunc(s.Problems(), stalled)
	})
	got, _ := readAll(t, b, "t", logreader.Start{}, len(want))
	same(t, got, want)
}

// With one of three nodes down, every range needs the draining node for its majority.
func TestDrainKeepsMajorityOfLiveReplicas(t *testing.T) {
	t.Parallel()
	c := &testCluster{t: t, maintenance: 100 * time.Millisecond}
	c.grow(3)
	b := c.nodes[0].Broker
	create(t, c.nodes[1].Broker, "t", nil)
	poll := time.NewTicker(100 * time.Millisecond)
	defer poll.Stop()
	c.drainWithNodeDown(t, poll)
	eventually(t, "the draining node leads no range", func() bool {
		<-poll.C
		n, _ := nodeOf(t, b, "n1")
		return n.Leads == 0
	})
	create(t, b, "new", nil)
	produceAll(t, b, "t", big(1))
	produceAll(t, b, "new", big(1))
	if _, s := nodeOf(t, b, "n1"); !slices.ContainsFunc(s.Problems(), func(p *quirev1.Problem) bool { return p.Kind == "drain_stalled" }) {
		t.Errorf("got the problems %v, want a stalled drain", s.Problems())
	}
}
