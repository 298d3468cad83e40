//go:build simruntime

package clustersim

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/trend"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

var generations = flag.Int("generations", 20, "the length of the aging scenario")

const (
	// eras is the number of equal parts of the scenario.
	eras = 10
	// eraTime is the cluster time that an era takes. It exceeds the longest lifetime of anything that brokers remember. Most
	// of it passes in steps of all clocks, which cost no CPU time.
	eraTime = 10 * 24 * time.Hour
	// cycleGenerations is the number of generations in which brokers reclaim the garbage of every log at least once.
	cycleGenerations = 100
	// smallBytes replaces the sizes at which logs are rolled and compacted.
	smallBytes = 64 << 10
	// warmUpBytes is the heap that buffers still gain after an era that is shorter than a cycle.
	warmUpBytes = 192 << 10
)

// noise is by how much a size may exceed its first value, in addition to a twentieth of that value.
var noise = map[string]int{
	"heap":          512 << 10, // buffers grow to their largest use so far, and a side store is created on first use
	"files":         9,         // the log of promises and an empty segment get their files with their first write
	"topic-bytes":   32 << 10,  // the copy that a moved group leaves behind is kept for two hours of elapsed time
	"promise-bytes": 2 << 10,   // written only once a range has changed leaders, as a side store does to follow its state store
	"catalog-bytes": 1 << 10,
	// A node's Raft log takes up to twice the size of its snapshot, which includes the IDs of the last 4,096 commands.
	"raft-bytes":    3 * 2 * 80 << 10,
	"restart-bytes": 2 * 80 << 10,
	// Each of the two other nodes can keep the history of the lasting group and queue, if it has coordinated them.
	"share-bytes": 8<<10 + 2*2*int(trend.SeriesBytes),
	// An era sees only one or two cycles of each log, and the first also sees some logs being created.
	"peak-segments":    30,
	"peak-topic-bytes": 256 << 10,
}

// TestNothingGrowsWithAge runs generations of short-lived keys, topics, readers, producers and streams, and compares the
// cluster at the end with the cluster after the first tenth. Only n3 is ever restarted, so the other nodes keep what they
// leak.
func TestNothingGrowsWithAge(t *testing.T) {
	profileHeap()
	p := plan{
		nodes: 3, latency: 100 * time.Microsecond, syncTime: 100 * time.Microsecond, segmentAge: time.Hour, allServers: true,
		cacheBytes: 4 << 10, catalogLogBytes: smallBytes / 4,
	}
	simulate(t, p, func(w *world) {
		w.enter("aging")
		w.createLastingTopics()
		n := max(*generations/eras, 1)
		young := w.measureAge(w.runEra(0, n))
		fmt.Printf("AGE generations=%d %v\n", n, young.sizes)
		for era := 1; era < eras-1; era++ {
			w.runEra(era, n)
		}
		old := w.measureAge(w.runEra(eras-1, n))
		fmt.Printf("AGE generations=%d %v\nHEAP %s\n", eras*n, old.sizes, old.heap.growthSince(young.heap))
		if n < cycleGenerations {
			old.sizes["heap"] -= warmUpBytes
		}
		for _, name := range namesOf(old.sizes) {
			if was, is := young.sizes[name], old.sizes[name]; is > was+was/20+noise[name] {
				w.failf("grows-"+name, "%d at the end, %d after the first tenth", is, was)
			}
		}
	})
}

// runEra runs n generations and one failover. If it is long enough, it returns the peak sizes of the logs, which show whether
// brokers reclaim space without the help of measureAge. The logs peak at different times, so each has its own maximum.
func (w *world) runEra(era, n int) sizes {
	segments, bytes := sizes{}, sizes{}
	for i := range n {
		w.runGeneration(fmt.Sprintf("g%04d", era*n+i))
		if i == 0 {
			w.shrinkSegments()
			w.failOver(w.machines[2])
		}
		for _, m := range w.machines {
			m.skew += eraTime / time.Duration(n)
		}
		time.Sleep(2 * time.Second)
		for name, log := range w.measureLogs() {
			segments[name], bytes[name] = max(segments[name], log["segments"]), max(bytes[name], log["bytes"])
		}
	}
	if n < cycleGenerations {
		return nil
	}
	return sizes{"peak-segments": segments.total(), "peak-topic-bytes": bytes.total()}
}

// runGeneration runs one generation with new clients, and closes them.
func (w *world) runGeneration(name string) {
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	lasting := len(w.clients)
	g := generation{Client: w.client(name), w: w, name: name, redis: w.newRedisClient(name)}
	g.run(ctx)
	for _, c := range w.clients[lasting:] {
		_ = c.Close()
	}
	w.clients, w.actors = w.clients[:lasting], nil
}

// shrinkSegments gives small segments to the topics that brokers create for themselves.
func (w *world) shrinkSegments() {
	for _, t := range w.catalog() {
		if t.Settings.SegmentBytes > smallBytes {
			alter := catalog.AlterTopic{Topic: t.ID, Version: t.Version, Token: ident.NewIncarnation(), Settings: t.Settings}
			alter.Settings.SegmentBytes = smallBytes
			_, err := w.machines[0].running().Topics.Propose(w.ctx, alter)
			w.must(err)
		}
	}
}

// failOver crashes a node while it leads a topic, and deletes that topic after another node has taken over.
func (w *world) failOver(m *machine) {
	admin := w.admin
	w.createAt(m, "orphan", client.TopicLog)
	w.must(produce(w.admin, "orphan", 1)(w.ctx))
	w.must(w.admin.Close())
	w.admin, w.clients = admin, w.clients[:len(w.clients)-1]
	m.held++
	m.kill(false)
	w.eventually("failover", produce(admin, "orphan", 1))
	m.held--
	w.eventually("restart", w.healthy)
	w.must(admin.Admin().DeleteTopic(w.ctx, "orphan"))
}
