//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
)

// spreadScenario is like scenario, but the brokers choose the leaders.
func spreadScenario(t *testing.T, script func(w *world, n1, n2, n3 *machine)) {
	p := plan{nodes: 3, latency: time.Millisecond, syncTime: time.Millisecond, segmentAge: time.Hour, spreadLeaders: true}
	simulate(t, p, func(w *world) { w.enter("script"); script(w, w.machines[0], w.machines[1], w.machines[2]) })
}

// createMany creates n topics through m, one after the other, and returns their names.
func (w *world) createMany(m *machine, prefix, kind string, n int, settings ...string) (names []string) {
	w.admin = w.via(m)
	for i := range n {
		names = append(names, fmt.Sprint(prefix, i))
		w.createTopic(names[i], kind, settings...)
	}
	return names
}

// leaders returns the name of the node that leads each user topic, according to m.
func (m *machine) leaders() map[string]string {
	leaders := map[string]string{}
	for _, t := range m.catalog() {
		if !t.Name.IsInternal() {
			leaders[t.Name.Short()] = m.nameOf(t.Ranges[0].Owner.Store)
		}
	}
	return leaders
}

// leaderCounts returns the number of user topics that each node leads, according to m.
func (m *machine) leaderCounts() map[string]int {
	counts := map[string]int{}
	for _, node := range m.leaders() {
		counts[node]++
	}
	return counts
}

// expectLeaderCounts checks that each node leads between least and most of the user topics.
func (w *world) expectLeaderCounts(least, most int) {
	counts := w.machines[0].leaderCounts()
	for _, m := range w.machines {
		if n := counts[m.name]; n < least || n > most {
			w.failf("spread", "the nodes lead %v topics, want %d to %d each", counts, least, most)
		}
	}
}

func TestNewTopicsAreSpreadEvenly(t *testing.T) {
	spreadScenario(t, func(w *world, _, n2, _ *machine) {
		w.createMany(n2, "serial", client.TopicLog, 30)
		time.Sleep(time.Second)
		w.expectLeaderCounts(10, 10)

		var creating sync.WaitGroup
		for i := range 30 {
			creating.Go(func() { w.createTopic(fmt.Sprint("concurrent", i), client.TopicCache) })
		}
		creating.Wait()
		time.Sleep(time.Second)
		w.expectLeaderCounts(19, 21)
	})
}

// A node counts as alive for three seconds after it was cut off. A range that it got in that time would have to fail over.
func TestSilentNodeGetsNoLeaders(t *testing.T) {
	spreadScenario(t, func(w *world, n1, _, n3 *machine) {
		time.Sleep(time.Second)
		defer w.cutPeers(n3, w.others(n3), true, true)()
		time.Sleep(time.Second)
		w.createMany(n1, "t", client.TopicLog, 6)
		if counts := n1.leaderCounts(); counts["n1"] != 3 || counts["n2"] != 3 {
			w.failf("spread", "with n3 cut off, the nodes lead %v topics", counts)
		}
	})
}

// spreadTime is the time after the last change of the nodes or of the load within which the leaders are spread again.
const spreadTime = 30 * time.Second

// touch appends a record to each topic, so that each has an active leader.
func (w *world) touch(names []string) {
	c := w.client("writer")
	for _, name := range names {
		w.eventually("append", produce(c, name, 1))
	}
}

// expectLeadersStay checks that no user topic gets a new epoch for the given time.
func (w *world) expectLeadersStay(d time.Duration) {
	before := map[string]ident.Epoch{}
	for name := range w.machines[0].leaders() {
		before[name] = w.newestEpoch(name)
	}
	time.Sleep(d)
	for name, epoch := range before {
		if now := w.newestEpoch(name); now != epoch {
			w.failf("flapping", "the epoch of %s went from %d to %d", name, epoch, now)
		}
	}
}

func TestLeadersAreSpreadAgainAfterRollingRestart(t *testing.T) {
	spreadScenario(t, func(w *world, n1, _, _ *machine) {
		names := w.createMany(n1, "t", client.TopicLog, 30)
		for _, m := range w.machines {
			w.touch(names)
			faults["restart"](w, m)()
			w.eventually("restart", w.healthy)
		}
		if counts := n1.leaderCounts(); counts["n3"] > 0 {
			w.failf("script", "the last node has kept leaders: %v", counts)
		}
		time.Sleep(spreadTime)
		w.expectLeaderCounts(9, 11)
		w.touch(names)
		w.expectLeadersStay(2 * time.Minute)
	})
}

// The new node holds no replicas, and half of the topics have never had an active leader.
func TestNewNodeGetsItsShareOfLeaders(t *testing.T) {
	spreadScenario(t, func(w *world, n1, _, _ *machine) {
		names := w.createMany(n1, "log", client.TopicLog, 12)
		caches := w.createMany(n1, "cache", client.TopicCache, 12)
		for _, name := range caches {
			_, err := w.admin.Cache(name).Put(w.ctx, []byte("k"), []byte(name))
			w.must(err)
		}
		single := w.createMany(n1, "single", client.TopicLog, 4, "replicas=1")
		before := n1.leaders()
		n4 := w.addMachine("n4")
		w.eventually("join", w.healthy)
		time.Sleep(spreadTime)
		w.expectLeaderCounts(7, 7)
		for name, node := range n1.leaders() {
			if node != before[name] && (node != "n4" || slices.Contains(single, name)) {
				w.failf("spread", "%s moved from %s to %s", name, before[name], node)
			}
		}
		w.touch(names)
		for _, name := range caches {
			if item, _, err := w.via(n4).Cache(name).Get(w.ctx, []byte("k")); err != nil || string(item.Value) != name {
				w.failf("lost", "%s has the value %q: %v", name, item.Value, err)
			}
		}
		w.expectLeadersStay(time.Minute)
	})
}

// A difference of two ranges is tolerated until an operator asks for a rebalance.
func TestRebalanceEvensOutLeadersAtOnce(t *testing.T) {
	spreadScenario(t, func(w *world, n1, _, _ *machine) {
		w.createMany(n1, "t", client.TopicLog, 6)
		for name, node := range n1.leaders() {
			if node != "n1" {
				w.must(w.admin.Admin().DeleteTopic(w.ctx, name))
			}
		}
		w.expectLeadersStay(spreadTime)
		w.must(w.admin.Admin().Rebalance(w.ctx))
		time.Sleep(500 * time.Millisecond)
		w.expectLeaderCounts(0, 1)
	})
}

// readKeys reads n keys of a cache in one batch, as MGET does.
func (m *machine) readKeys(cache string, n int) {
	done := make(chan struct{})
	b := &kv.ReadBatch{Topic: cache, Keys: make([]kv.Lookup, n), Done: func() { close(done) }}
	for i := range b.Keys {
		b.Keys[i].Key = fmt.Append(nil, i)
	}
	if !m.proc.broker.Keys.ReadKeys(b) {
		<-done
	}
	m.w.must(b.Keys[0].Err)
}

// Each node leads three caches, but all reads go to those of one node.
func TestReadHeavyCachesAreSpread(t *testing.T) {
	spreadScenario(t, func(w *world, n1, n2, _ *machine) {
		w.createMany(n1, "cache", client.TopicCache, 9)
		busy := n1.leaders()
		maps.DeleteFunc(busy, func(_, node string) bool { return node != "n1" })
		reading, stop := context.WithCancel(w.ctx)
		var readers sync.WaitGroup
		for name := range busy {
			readers.Go(func() {
				for sleep(reading, 500*time.Millisecond) {
					n2.readKeys(name, 500)
				}
			})
		}
		time.Sleep(spreadTime)
		nodes := map[string]bool{}
		for name := range busy {
			nodes[n1.leaders()[name]] = true
		}
		if len(nodes) != 3 {
			w.failf("spread", "the busy caches are led by %v", nodes)
		}
		time.Sleep(spreadTime) // idle caches move the other way
		w.expectLeaderCounts(2, 4)
		w.expectLeadersStay(2 * time.Minute)
		stop()
		w.await("readers", &readers)
		w.expectLeadersStay(time.Minute)
	})
}

// A node that creates state stores, as for a sharded queue, leads too many for a moment. It must keep the one that it has served.
func TestOverloadedNodeGivesAwayNewestStateStore(t *testing.T) {
	scenario(t, func(w *world, n1, _, _ *machine) {
		w.createAt(n1, "t", client.TopicLog)
		queues := w.spreadQueues(w.via(n1), 9)
		store := func(m *machine, number int) *topics.Range {
			topic, err := m.proc.broker.Topics.LookupName(statestore.CatalogName(statestore.StateTopics()[number]))
			w.must(err)
			topic.Refresh()
			return topic.ActiveRange(0)
		}
		older := store(n1, 1).Catalog()
		host := w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.name == n1.nameOf(older.Owner.Store) })]
		w.must(store(host, 2).EnsureLeader(w.ctx))
		for range 20 {
			time.Sleep(500 * time.Millisecond)
			for _, q := range queues {
				_, err := q.Describe(w.ctx)
				w.must(err)
			}
		}
		if now := store(n1, 1).Catalog(); now.Epoch != older.Epoch || store(n1, 2).Catalog().Owner.Store == now.Owner.Store {
			w.failf("flapping", "%s has given away its older store, or none", host.name)
		}
	})
}
