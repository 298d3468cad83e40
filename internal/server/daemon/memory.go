package daemon

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
)

const (
	// The process counts as idle if it allocates less than idleBytes during one idleCheckInterval.
	idleCheckInterval = 2 * time.Second
	idleBytes         = 4 << 20
	// Memory is released only if the process has allocated more than minReleaseBytes since the last release,
	// and holds that much beyond its live heap.
	minReleaseBytes = 256 << 20
)

// memory holds the runtime's heap statistics, in bytes.
type memory struct{ allocated, live, held uint64 }

func readMemory() memory {
	s := []metrics.Sample{
		{Name: "/gc/heap/allocs:bytes"},
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
	}
	metrics.Read(s)
	return memory{s[0].Value.Uint64(), s[1].Value.Uint64(), s[2].Value.Uint64() + s[3].Value.Uint64()}
}

// ReleaseMemory returns unused heap memory to the operating system whenever the process becomes idle after a
// burst of work. The runtime would otherwise keep twice the live heap indefinitely. It runs until ctx is
// canceled, and is meant for a process that only runs a broker.
func ReleaseMemory(ctx context.Context) { releaseMemory(ctx, readMemory, debug.FreeOSMemory) }

func releaseMemory(ctx context.Context, read func() memory, release func()) {
	var last, released uint64
	for tasks.Pause(ctx, idleCheckInterval); ctx.Err() == nil; tasks.Pause(ctx, idleCheckInterval) {
		m := read()
		if m.allocated-last < idleBytes && m.allocated-released > minReleaseBytes && m.held > m.live+minReleaseBytes {
			release()
			released = m.allocated
		}
		last = m.allocated
	}
}
