//go:build simruntime

package clustersim

import (
	"context"
	"fmt"
	"maps"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"time"
	"weak"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/status"
)

const (
	// cleanupTimeout is the time within which brokers must release the files and memory of deleted topics.
	cleanupTimeout = time.Minute
	// sweepTimeout is that time for objects, which wait for two sweeps a minute apart, and for the grace period.
	sweepTimeout = 5 * time.Minute
	// lazyGoroutines is the number of goroutines of one function that a broker may start on demand and keep.
	lazyGoroutines = 2
	// maxHeapGrowth is the memory that a broker may gain outside its budget, from metadata and reusable buffers.
	maxHeapGrowth = 8 << 20
)

// cacheShares are the shares of the memory budget whose entries stay until newer ones evict them.
var cacheShares = []string{"tail", "values", "positions", "shared_reads", "bucket_reads", "redis_streams", "kafka_groups", "history"}

// residualBytes returns the memory of a share that the node's internal topics may keep. A key takes less memory in the
// index than twice its record's size on disk.
func (m *machine) residualBytes(share string) (n float64) {
	if share == "key_index" {
		n = 4 << 10
		for _, f := range m.segmentFiles() {
			n += 2 * float64(f.Size)
		}
	}
	return n
}

// expectNoLeak deletes all topics, and checks that their files and objects disappear.
func (w *world) expectNoLeak() {
	w.enter("cleanup")
	w.eventually("delete", w.deleteTopics)
	w.within(cleanupTimeout, "disk-leak", w.leakedFiles)
	w.within(sweepTimeout, "bucket-leak", w.leakedObjects)
}

func (w *world) deleteTopics(ctx context.Context) error {
	list, err := client.Collect(w.admin.Admin().Topics(ctx))
	for _, t := range list {
		if err := w.admin.Admin().DeleteTopic(ctx, t.Name); err != nil && status.CodeOf(err) != status.TopicNotFound {
			return err
		}
	}
	return err
}

// leakedFiles returns an error if a node has the file of a segment that is not in the catalog.
func (w *world) leakedFiles(context.Context) error {
	known := map[ident.SegmentID]bool{}
	for _, r := range rangesOf(w.catalog()) {
		for _, segment := range r.Segments {
			known[segment.ID] = true
		}
		if r.Open != nil {
			known[r.Open.ID] = true
		}
	}
	var left []string
	for _, m := range w.machines {
		for id, f := range m.segmentFiles() {
			if !known[id] {
				left = append(left, fmt.Sprintf("%s segment %d (%d bytes)", m.name, id, f.Size))
			}
		}
	}
	return leakError("files of no topic", left)
}

func (w *world) leakedObjects(context.Context) error {
	left := slices.DeleteFunc(w.bucket.Keys(""), func(key string) bool { return !strings.Contains(key, "/segments/") })
	return leakError("objects of no topic", left)
}

func leakError(what string, left []string) error {
	if len(left) == 0 {
		return nil
	}
	return fmt.Errorf("%d %s: %s", len(left), what, strings.Join(left[:min(len(left), 8)], ", "))
}

// footprint is the live heap and the goroutines of the whole simulation.
type footprint struct {
	heapBytes  int
	goroutines map[string]int // by outermost function
}

func (w *world) measureFootprint() footprint {
	f := footprint{goroutines: map[string]int{}}
	w.scheduler.quiesce(func() {
		runtime.GC()
		var stats runtime.MemStats
		runtime.ReadMemStats(&stats)
		f.heapBytes = int(stats.HeapAlloc)
		stacks := make([]runtime.StackRecord, 2*runtime.NumGoroutine())
		n, _ := runtime.GoroutineProfile(stacks)
		for _, s := range stacks[:n] {
			f.goroutines[outermostFunction(s.Stack())]++
		}
	})
	return f
}

// launchers matches the functions that only start another one.
var launchers = regexp.MustCompile(`^(runtime|sync|tasks|errgroup)\.|\.gowrap\d+$`)

func outermostFunction(stack []uintptr) string {
	for _, pc := range slices.Backward(stack) {
		if name := path.Base(runtime.FuncForPC(pc - 1).Name()); !launchers.MatchString(name) {
			return name
		}
	}
	return "runtime"
}

// expectFootprint closes all clients, and checks that the brokers return to about the footprint of a new cluster.
func (w *world) expectFootprint(idle footprint) {
	w.closeClients()
	w.actors, w.finalChecks = nil, nil
	w.within(cleanupTimeout, "memory-leak", w.leakedShares)
	w.within(cleanupTimeout, "footprint", func(context.Context) error {
		now := w.measureFootprint()
		var left []string
		for _, name := range namesOf(now.goroutines) {
			if n := now.goroutines[name]; n > idle.goroutines[name]+lazyGoroutines*w.nodes {
				left = append(left, fmt.Sprintf("%d goroutines in %s, at first %d", n, name, idle.goroutines[name]))
			}
		}
		if growth := now.heapBytes - idle.heapBytes - w.accountedBytes(); growth > maxHeapGrowth*w.nodes {
			left = append(left, fmt.Sprintf("%d MiB of heap outside the disks, the bucket and the memory budgets", growth>>20))
		}
		return leakError("leaks", left)
	})
}

// accountedBytes returns the part of the heap that other checks cover: the simulated disks and bucket, and the brokers' memory shares.
func (w *world) accountedBytes() (n int) {
	for _, key := range w.bucket.Keys("") {
		n += len(w.bucket.Bytes(key))
	}
	for _, m := range w.machines {
		for _, f := range m.fs.Files() {
			n += int(f.Size)
		}
		shares, _ := m.memoryInUse() // leakedShares reports an error
		for _, used := range shares {
			n += int(used)
		}
	}
	return n
}

// leakedShares returns an error if a broker without clients and topics still charges memory to its budget.
func (w *world) leakedShares(context.Context) error {
	var left []string
	for _, m := range w.machines {
		shares, err := m.memoryInUse()
		if err != nil {
			return err
		}
		for share, used := range shares {
			if used < 0 || used > m.residualBytes(share) && !slices.Contains(cacheShares, share) {
				left = append(left, fmt.Sprintf("%s %s %.0f bytes", m.name, share, used))
			}
		}
	}
	return leakError("shares in use", left)
}

// memoryInUse returns the used bytes of each share of the memory budget, from the broker's metrics.
func (m *machine) memoryInUse() (map[string]float64, error) {
	if m.proc == nil {
		return nil, fmt.Errorf("%s is not running", m.name)
	}
	families, err := m.proc.metrics.Gather()
	shares := map[string]float64{}
	for _, family := range families {
		if family.GetName() == "quire_memory_used_bytes" {
			for _, metric := range family.GetMetric() {
				shares[metric.GetLabel()[0].GetValue()] = metric.GetGauge().GetValue()
			}
		}
	}
	if err == nil && len(shares) == 0 {
		err = fmt.Errorf("%s exports no quire_memory_used_bytes", m.name)
	}
	return shares, err
}

// trackTopics returns a check that the brokers no longer refer to any of the current user topics. It finds the leaks that are
// too small for the size of the heap to show. Cached Redis streams refer to their topic until they are evicted.
func (w *world) trackTopics() func(context.Context) error {
	tracked := map[string]weak.Pointer[topics.Topic]{}
	for _, m := range w.machines {
		if b := m.running(); b != nil {
			for _, t := range b.Topics.AllTopics() {
				if name := t.Info().Name; !name.IsInternal() && !t.Info().HoldsRedisStreams() {
					tracked[m.name+" "+name.Short()] = weak.Make(t)
				}
			}
		}
	}
	return func(context.Context) error {
		w.scheduler.quiesce(runtime.GC)
		maps.DeleteFunc(tracked, func(_ string, t weak.Pointer[topics.Topic]) bool { return t.Value() == nil })
		return leakError("deleted topics in memory", namesOf(tracked))
	}
}
