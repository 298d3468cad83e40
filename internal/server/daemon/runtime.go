package daemon

import (
	"context"
	"math"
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
	programBytes = 24 << 20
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

// ManageRuntime keeps the Go runtime within a memory budget, and returns unused memory to the operating system
// when the process becomes idle. It sets no limit if GOMEMLIMIT is set. It runs until ctx is canceled,
// and is meant for a process that only runs a broker.
func ManageRuntime(ctx context.Context, budget int64) {
	var limiting sync.WaitGroup
	defer limiting.Wait()
	if budget > 0 && os.Getenv("GOMEMLIMIT") == "" {
		limiting.Go(func() { limitRuntime(ctx, budget) })
	}
	releaseMemory(ctx, readHeapStats, debug.FreeOSMemory)
}

// limitRuntime sets the runtime's soft limit, and adjusts it after each garbage collection.
func limitRuntime(ctx context.Context, budget int64) {
	defer debug.SetMemoryLimit(math.MaxInt64)
	collected := make(chan struct{}, 1)
	for {
		debug.SetMemoryLimit(softLimit(budget, readHeapStats()))
		// The cleanup of an unreachable object runs after the next collection.
		runtime.AddCleanup(new(*byte), func(c chan struct{}) { c <- struct{}{} }, collected)
		select {
		case <-collected:
		case <-ctx.Done():
			return
		}
	}
}

// softLimit returns the runtime's memory limit. It exceeds the budget only if the live heap leaves too little room
// for garbage: the collector would then run continuously without freeing anything.
func softLimit(budget int64, h heapStats) int64 {
	return max(budget-programBytes, h.overhead+h.live+max(h.live/8, 16<<20))
}

// releaseMemory calls the given function, which returns memory to the operating system, once the process has
// stayed idle for a while after a burst of allocation. The runtime would otherwise keep twice the live heap
// indefinitely. Returning memory runs the garbage collector, so the larger the heap, the larger the burst must
// be to justify it.
func releaseMemory(ctx context.Context, read func() heapStats, release func()) {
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
	}
}
