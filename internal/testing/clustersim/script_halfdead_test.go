//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/status"
)

// pauses records the longest time that each client has gone without progress.
type pauses struct {
	last    map[string]time.Time
	longest map[string]time.Duration
}

func (p *pauses) progress(name string) {
	if last, ok := p.last[name]; ok {
		p.longest[name] = max(p.longest[name], time.Since(last))
	}
	p.last[name] = time.Now()
}

// useTopicVia starts a writer, a subscriber, a group member and a queue worker, each of which connects to m first.
func (w *world) useTopicVia(ctx context.Context, m *machine, topic string, p *pauses) {
	start := func(role string, run func(c *client.Client, progress func()) error) {
		name, c := role+" via "+m.name, w.via(m)
		p.progress(name)
		go func() {
			if err := run(c, func() { p.progress(name) }); ctx.Err() == nil {
				w.failf("loop-ended", "%s: %v", name, err)
			}
		}()
	}
	start("writer", func(c *client.Client, progress func()) error {
		for sleep(ctx, 500*time.Millisecond) {
			if produce(c, topic, 8<<10)(ctx) == nil {
				progress()
			}
		}
		return nil
	})
	start("subscriber", func(c *client.Client, progress func()) error { return subscribeAndCall(ctx, c, topic, progress) })
	start("member", func(c *client.Client, progress func()) error {
		return c.Group(topic, m.name).Process(ctx, func(context.Context, client.GroupRecord) error { progress(); return nil })
	})
	start("worker", func(c *client.Client, progress func()) error {
		return c.Queue(topic, m.name).Process(ctx, func(context.Context, client.Job) error { progress(); return nil })
	})
}

func subscribeAndCall(ctx context.Context, c *client.Client, topic string, onRecord func()) error {
	sub, err := c.Subscribe(ctx, topic, client.FromStart())
	if err != nil {
		return err
	}
	for _, err := range sub.All() {
		if err != nil {
			return err
		}
		onRecord()
	}
	return nil
}

// survive gives the leader of a busy topic a lasting fault. No client may pause for long, the status must name a node
// with the given kind of problem, and leadership must settle. Node 0 also leads the control plane.
func survive(t *testing.T, node int, kind string, fault func(w *world, m *machine) (heal func())) {
	scenario(t, func(w *world, _, _, _ *machine) {
		victim := w.machines[node]
		w.createAt(victim, "t", client.TopicLog)
		p := &pauses{map[string]time.Time{}, map[string]time.Duration{}}
		ctx, stop := context.WithCancel(w.ctx)
		defer stop()
		for _, m := range w.machines {
			w.useTopicVia(ctx, m, "t", p)
		}
		time.Sleep(between(8*time.Second, 10*time.Second))
		heal := fault(w, victim)
		time.Sleep(failoverTime)
		epoch := w.newestEpoch("t")
		for range 4 {
			w.expectFaultyNode(kind)
			time.Sleep(5 * time.Second)
		}
		if now := w.newestEpoch("t"); now != epoch {
			w.failf("flapping", "the epoch of the range went from %d to %d during a lasting fault", epoch, now)
		}
		heal()
		w.eventually("unhealthy", w.healthy)
		for name := range p.last {
			p.progress(name)
			if w.logf("longest pause of %s: %v", name, p.longest[name]); p.longest[name] > failoverTime {
				w.failf("stall", "the %s paused for %v", name, p.longest[name])
			}
		}
	})
}

func (w *world) newestEpoch(topic string) (epoch ident.Epoch) {
	for _, m := range w.machines {
		t, err := m.proc.broker.Topics.Lookup(topic)
		w.must(err)
		epoch = max(epoch, t.Info().Ranges[0].Epoch)
	}
	return epoch
}

// expectFaultyNode checks that the status has a problem of the given kind. A node that is out of service must also be
// the only one that is not ready.
func (w *world) expectFaultyNode(kind string) {
	s, err := w.client("operator").Admin().ClusterStatus(w.ctx)
	w.must(err)
	at := slices.IndexFunc(s.Problems, func(p client.Problem) bool { return p.Kind == kind })
	if at < 0 {
		w.must(fmt.Errorf("the status has no problem %s: %+v", kind, s.Problems))
	}
	if slices.ContainsFunc(s.Nodes, func(n client.Node) bool { return n.Role == "leader" && !n.Alive }) {
		w.failf("faulty-leader", "a node that is out of service leads the control plane: %+v", s.Nodes)
	}
	for _, m := range w.machines {
		if err := m.proc.broker.Ready(); (err != nil) != (m.name == s.Problems[at].Node && kind != "node_dead") {
			w.failf("readiness", "the readiness check of %s returns %v, and the problem is %+v", m.name, err, s.Problems[at])
		}
	}
}

func TestClientsSurviveHungDisk(t *testing.T) { survive(t, 1, "disk_stalled", faults["hungdisk"]) }

func TestClientsSurviveHungDiskOfControlLeader(t *testing.T) {
	survive(t, 0, "disk_stalled", faults["hungdisk"])
}

func TestClientsSurviveIsolatedNode(t *testing.T) { survive(t, 1, "node_dead", faults["isolate"]) }

func TestClientsSurviveFrozenDisk(t *testing.T) { survive(t, 1, "disk_stalled", faults["frozendisk"]) }

func TestClientsSurviveNodeThatCannotDial(t *testing.T) {
	survive(t, 1, "link_failed", faults["nodial"])
}

func TestClientsSurviveControlLeaderThatCannotDial(t *testing.T) {
	survive(t, 0, "link_failed", faults["nodial"])
}

func cutLinkTo(peer int, out, in bool) func(*world, *machine) func() {
	return func(w *world, m *machine) func() { return w.cutPeers(m, w.machines[peer:peer+1], out, in) }
}

func TestClientsSurviveCutBetweenFollowers(t *testing.T) {
	survive(t, 1, "link_failed", cutLinkTo(2, true, true))
}

func TestClientsSurviveOneWayCutBetweenFollowers(t *testing.T) {
	survive(t, 1, "link_failed", cutLinkTo(2, true, false))
}

func TestClientsSurviveCutToControlLeader(t *testing.T) {
	survive(t, 1, "link_failed", cutLinkTo(0, true, true))
}

func TestClientsSurviveOneWayCutFromControlLeader(t *testing.T) {
	survive(t, 0, "link_failed", cutLinkTo(1, true, false))
}

func TestWaitingReadFailsAtIsolatedNode(t *testing.T) {
	scenario(t, func(w *world, _, n2, _ *machine) {
		w.createAt(n2, "t", client.TopicLog)
		w.must(produce(w.admin, "t", 1)(w.ctx))
		time.AfterFunc(time.Second, func() { time.AfterFunc(2*failoverTime, faults["isolate"](w, n2)) })
		ctx, cancel := context.WithTimeout(w.ctx, failoverTime)
		defer cancel()
		// A client that cannot switch brokers by itself, such as one over HTTP, depends on this error.
		_, err := n2.proc.broker.Logs.Fetch(ctx, logreader.FetchRequest{Topic: "t", Start: logreader.Start{Kind: logreader.StartEnd}, Wait: time.Minute})
		if status.CodeOf(err) != status.Unavailable {
			w.failf("silent-stall", "the fetch returned %v, want unavailable", err)
		}
	})
}

func TestSoleReplicaServesWhileOutOfService(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		w.createAt(n2, "n2", client.TopicLog, "replicas=1")
		w.createAt(n3, "n3", client.TopicLog, "replicas=1")
		defer w.cutPeers(n2, []*machine{n3}, true, true)()
		time.Sleep(failoverTime)
		w.expectFaultyNode("link_failed")
		for _, topic := range []string{"n2", "n3"} {
			w.must(produce(w.via(n1), topic, 1)(w.ctx))
			res, err := w.via(n1).Fetch(w.ctx, topic, client.FromStart())
			if len(res.Records) != 1 {
				w.failf("read", "got %d records of %s, error %v", len(res.Records), topic, err)
			}
		}
	})
}

func TestSubscriberGetsLastRecordOfDeadLeader(t *testing.T) {
	scenario(t, func(w *world, _, _, n3 *machine) {
		w.createAt(n3, "t", client.TopicLog)
		w.must(produce(w.admin, "t", 1)(w.ctx))
		topic, err := n3.proc.broker.Topics.Lookup("t")
		w.must(err)
		name := membership.NameOf(n3.proc.broker.Topics.Nodes(), topic.Info().Ranges[0].Open.Replicas[1])
		successor := w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == name })]
		received := 0
		go func() { _ = subscribeAndCall(w.ctx, w.via(successor), "t", func() { received++ }) }()
		time.Sleep(time.Second)
		defer w.cutPeers(n3, []*machine{successor}, true, false)()
		w.must(produce(w.admin, "t", 1)(w.ctx))
		defer faults["power"](w, n3)()
		if time.Sleep(failoverTime); received != 2 {
			w.failf("subscriber", "%d of 2 records have arrived", received)
		}
	})
}

func TestControlLeaderWithHungDiskExitsAndIsReplaced(t *testing.T) {
	scenario(t, func(w *world, n1, n2, _ *machine) {
		w.createAt(n2, "t", client.TopicLog)
		defer faults["hungdisk"](w, n1)()
		go func() { _ = produce(w.admin, "t", 1)(w.ctx) }() // makes n1 create a segment
		time.Sleep(100 * time.Millisecond)
		defer faults["restart"](w, n1)() // checks the time until the exit
		time.Sleep(5 * time.Second)
		if brokers, _ := n2.proc.broker.Roster.Brokers(); brokers.Degraded {
			w.failf("stall", "n2 has no contact with a leader of the control plane")
		}
	})
}

func TestDrainMovesIdleRangeOfLostLeader(t *testing.T) {
	scenario(t, func(w *world, n1, n2, n3 *machine) {
		for i := range 12 {
			w.createAt(n3, fmt.Sprint("idle", i), client.TopicLog)
		}
		w.admin = w.via(n1)
		w.addMachine("n4")
		w.eventually("join", w.healthy)
		restart := faults["power"](w, n3)
		time.Sleep(3 * time.Second)
		w.must(w.admin.Admin().DrainNode(w.ctx, n2.name))
		n3.fs = newDisk()
		restart()
		w.eventually("drain", func(ctx context.Context) error {
			s, err := w.admin.Admin().ClusterStatus(ctx)
			if err == nil && s.Nodes[1].Leads+s.Nodes[1].Copies > 0 {
				err = fmt.Errorf("n2 is not drained: %+v", s.Nodes[1])
			}
			return err
		})
	})
}
