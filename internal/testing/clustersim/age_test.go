//go:build simruntime

package clustersim

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// sizes holds the quantities that must not grow with a cluster's age, summed over all nodes.
type sizes map[string]int

func (s sizes) String() string {
	var list []string
	for _, name := range namesOf(s) {
		list = append(list, fmt.Sprint(name, "=", s[name]))
	}
	return strings.Join(list, " ")
}

func (s sizes) total() (n int) {
	for _, size := range s {
		n += size
	}
	return n
}

type ageReport struct {
	sizes sizes
	heap  heapProfile
}

// fixedRings are the functions that fill rings of a constant size too slowly for a tenth of the scenario: the IDs of the
// catalog's last 4,096 commands, and its last 32,768 changes. Together they take less than 1 MiB per node.
var fixedRings = []string{"controlplane.(*tokens).add", "controlplane.(*recentChanges).add"}

// measureAge measures the cluster at rest and a restart of n3, and adds the given sizes.
func (w *world) measureAge(peaks sizes) ageReport {
	w.reclaimAll()
	r := ageReport{sizes: w.measureFiles()}
	for _, t := range w.catalog() {
		// The number of state stores is limited, but each is created only on first use, with a file on each node.
		if t.Name.IsInternal() && slices.Contains(statestore.AllStores(), t.Name.Short()) {
			r.sizes["files"] -= len(w.machines)
		}
	}
	maps.Copy(r.sizes, peaks)
	for _, m := range w.machines {
		m.measureMemory(r.sizes) // first, because a scrape drops the series of deleted topics
	}
	r.heap = w.heapProfile()
	for _, name := range fixedRings {
		maps.DeleteFunc(r.heap, func(site string, _ int) bool { return strings.HasPrefix(site, name) }) // and its closures
	}
	r.sizes["heap"] = r.heap.total()
	for _, n := range w.measureFootprint().goroutines {
		r.sizes["goroutines"] += n
	}
	r.sizes["objects"] = len(w.bucket.Keys(""))
	w.machines[0].running().Topics.Host().View(func(c *catalog.Catalog) {
		for _, vnode := range c.Vnodes() {
			for chunk := range vnode.Snapshot() {
				r.sizes["catalog-bytes"] += len(chunk)
			}
		}
	})
	r.sizes["restart-bytes"] = w.machines[2].measureRestart()
	return r
}

// reclaimAll brings all logs to the same point of their cycles of garbage and compaction, and waits for the brokers' periodic
// cleanups.
func (w *world) reclaimAll() {
	// No command rewrites the log of Redis streams, but a MiB of garbage does.
	c := w.newRedisClient("filler")
	filler := []string{"XADD", "filler", "*", "f", strings.Repeat("x", 600<<10)}
	for _, command := range [][]string{filler, filler, {"DEL", "filler"}} {
		_, err := c.do(w.ctx, command...)
		w.must(err)
	}
	w.must(c.Close())
	time.Sleep(time.Minute + 10*time.Second)
	for _, t := range w.catalog() {
		if t.Type.Compacts() {
			_, err := w.machines[0].running().Topics.Served(t.ID).SealSegments(w.ctx) // also starts a compaction
			w.must(err)
		}
	}
	// The bucket takes longest, 150 s in all: the retention of the last records, and two sweeps a minute apart. The first starts
	// their grace period.
	time.Sleep(2 * time.Minute)
}

// measureMemory adds the broker's own accounts of its memory, and the number of its time series.
func (m *machine) measureMemory(s sizes) {
	shares, err := m.memoryInUse()
	m.w.must(err)
	for _, used := range shares {
		s["share-bytes"] += int(used)
	}
	m.w.logf("%s uses %v", m.name, shares)
	families, err := m.proc.metrics.Gather()
	m.w.must(err)
	for _, family := range families {
		s["series"] += len(family.GetMetric())
	}
}

// measureFiles returns the number of files, and their sizes by kind.
func (w *world) measureFiles() sizes {
	s := sizes{}
	for _, m := range w.machines {
		for _, f := range m.fs.Files() {
			var id uint64
			_, _ = fmt.Sscanf(path.Base(f.Path), "%x-", &id)
			kind := "topic"
			switch {
			case path.Ext(f.Path) != ".seg":
				kind = "journal" // with the store's few other files
			case id >= 1<<63:
				kind = "raft"
			case id >= 1<<62:
				kind = "promise"
			}
			s["files"]++
			s[kind+"-bytes"] += int(f.Size)
		}
	}
	return s
}

// measureLogs returns the number of segments of each topic, and the size of their files on the first node.
func (w *world) measureLogs() map[string]sizes {
	logs, files := map[string]sizes{}, w.machines[0].segmentFiles()
	for _, t := range w.catalog() {
		s := sizes{}
		for _, r := range t.Ranges {
			for _, segment := range r.All() {
				s["segments"]++
				s["bytes"] += int(files[segment.ID].Size)
			}
		}
		logs[t.Name.Short()] = s
	}
	return logs
}

// measureRestart restarts the broker, and returns the bytes that it reads from its disk until the cluster is healthy.
func (m *machine) measureRestart() int {
	m.held++
	m.terminate(m.proc)
	before := m.fs.TotalCount().BytesRead
	m.held--
	m.w.eventually("restart", m.w.healthy)
	return int(m.fs.TotalCount().BytesRead - before)
}
