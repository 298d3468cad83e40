package daemon

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
)

const (
	// The process counts as idle if it allocates less than idleBytes during one idleCheckInterval.
	idleCheckInterval = 2 * time.Second
	idleBytes         = 4 << 20
	// expiryChecks is the number of consecutive idle intervals to wait before returning memory to the operating
	// system. By then the store's cache of recently written data has expired.
	expiryChecks = 3
	// minReleaseBytes is how much the process must have allocated since it last returned memory to the
	// operating system before it does so again.
	minReleaseBytes = 32 << 20
	// programBytes is the allowance for the resident part of the executable, which the runtime does not count.
	programBytes = 32 << 20
	// minPausedHeap is the minimum size of the live heap at which an idle process pauses periodic garbage collection.
	minPausedHeap = 32 << 20
)

// heapStats holds the runtime's memory statistics, in bytes. overhead is the runtime's memory that holds no objects
// and that it cannot return, such as stacks.
type heapStats struct{ allocated, live, overhead int64 }

func readHeapStats() heapStats {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(s)
	n := func(i int) int64 { return int64(s[i].Value.Uint64()) }
	return heapStats{allocated: n(0), live: n(1), overhead: n(2) - n(3) - n(4) - n(5)}
}

// ManageRuntime keeps the Go runtime within a memory budget. When the process becomes idle, it returns unused memory
// to the operating system and stops periodic garbage collection. The budget is ignored if GOMEMLIMIT is set. It runs
// until ctx is canceled, and is meant for a process that only runs a broker.
func ManageRuntime(ctx context.Context, budget int64) {
	c := &collector{initialLimit: debug.SetMemoryLimit(-1)}
	if os.Getenv("GOMEMLIMIT") == "" {
		c.budget = budget
	}
	var limiting sync.WaitGroup
	limiting.Go(func() { c.followHeap(ctx) })
	releaseMemory(ctx, readHeapStats, debug.FreeOSMemory, c.setIdle)
	limiting.Wait()
	c.setIdle(false)
	debug.SetMemoryLimit(c.initialLimit)
}

// collector controls the runtime's garbage collector.
//
// The runtime forces a collection every two minutes. Its cost grows with the catalog and would be most of an idle
// broker's CPU time. Only GOGC=off prevents these collections, so the collector turns GOGC off while the process is
// idle. It also lowers the memory limit to the heap size at which GOGC would have started the next collection, so that
// a sudden burst of allocation uses no more memory than it would with GOGC on.
type collector struct {
	// budget is the memory budget, or 0 if initialLimit applies instead.
	budget, initialLimit int64

	mu sync.Mutex
	// paused is set while GOGC is off because the process is idle. percent is then the GOGC value to restore.
	paused  bool
	percent int
	// recent holds the live heap after each of the last recentCollections collections.
	recent []int64
}

// recentCollections is the number of collections that memory must survive before it raises the limit above the budget.
const recentCollections = 8

// followHeap sets the runtime's soft limit, and adjusts it after each garbage collection.
func (c *collector) followHeap(ctx context.Context) {
	collected := make(chan struct{}, 1)
	for {
		c.mu.Lock()
		debug.SetMemoryLimit(c.afterCollection(readHeapStats()))
		c.mu.Unlock()
		// The cleanup of an unreachable object runs after the next collection.
		runtime.AddCleanup(new(*byte), func(c chan struct{}) { c <- struct{}{} }, collected)
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}

// afterCollection records the live heap and returns the new limit. c.mu must be held.
func (c *collector) afterCollection(h heapStats) int64 {
	c.recent = append(c.recent[max(len(c.recent)+1-recentCollections, 0):], h.live)
	return c.limit(h)
}

// setIdle pauses or resumes periodic collections.
func (c *collector) setIdle(idle bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if idle == c.paused {
		return
	}
	switch h := readHeapStats(); {
	case !idle:
		debug.SetGCPercent(c.percent)
		c.paused = false
		debug.SetMemoryLimit(c.limit(h))
	case h.live >= minPausedHeap:
		c.paused, c.percent = true, debug.SetGCPercent(-1)
		debug.SetMemoryLimit(c.limit(h))
	}
}

// limit returns the runtime's memory limit. c.mu must be held.
func (c *collector) limit(h heapStats) int64 {
	limit := c.initialLimit
	if c.budget > 0 {
		// The buffers of a burst of requests count as live too, but making room for them would raise the peak further.
		longLived := h
		for _, live := range c.recent {
			longLived.live = min(longLived.live, live)
		}
		limit = softLimit(c.budget, longLived)
	}
	if c.paused && c.percent >= 0 {
		limit = min(limit, h.overhead+h.live+max(h.live/100*int64(c.percent), minReleaseBytes))
	}
	return limit
}

// softLimit returns the runtime's memory limit. It exceeds the budget only if the live heap leaves too little room
// for garbage: the collector would then run continuously without freeing anything.
func softLimit(budget int64, h heapStats) int64 {
	return max(budget-programBytes, h.overhead+h.live+max(h.live/8, 16<<20))
}

// releaseMemory calls the given function, which returns memory to the operating system, once the process has
// stayed idle for a while after a burst of allocation. The runtime would otherwise keep twice the live heap
// indefinitely. Returning memory runs the garbage collector, so the larger the heap, the larger the burst must
// be to justify it. After each check it passes to setIdle whether the process has been idle for that long.
func releaseMemory(ctx context.Context, read func() heapStats, release func(), setIdle func(bool)) {
	var last, released int64
	idle := 0
	for tasks.Pause(ctx, idleCheckInterval); ctx.Err() == nil; tasks.Pause(ctx, idleCheckInterval) {
		h := read()
		if idle++; h.allocated-last >= idleBytes {
			idle = 0
		}
		last = h.allocated
		if idle >= expiryChecks && h.allocated-released > max(minReleaseBytes, h.live/4) {
			release()
			// Collect twice, because buffers in a sync.Pool survive the first garbage collection.
			release()
			released = h.allocated
		}
		setIdle(idle >= expiryChecks)
	}
}
