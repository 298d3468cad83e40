//go:build simruntime

package clustersim

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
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
