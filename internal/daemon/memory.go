package daemon

import (
	"context"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/quirelog/quire/internal/tasks"
)

const (
	// idleLook is how often it is looked whether the process is idle: it has allocated less than idleBytes since.
	idleLook  = 2 * time.Second
	idleBytes = 4 << 20
	// spareBytes is how much a process has to have allocated and to hold beyond its need before that is given back.
	spareBytes = 256 << 20
)

// memory is what the runtime says of its heap, in bytes.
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

// ReleaseMemory gives the system back what a burst of work has left, once the process is idle, until ctx ends. The
// runtime would keep twice the live heap for ever. It is for a process that does nothing but serve.
func ReleaseMemory(ctx context.Context) { releaseMemory(ctx, readMemory, debug.FreeOSMemory) }

func releaseMemory(ctx context.Context, read func() memory, release func()) {
	var last, released uint64
	for tasks.Pause(ctx, idleLook); ctx.Err() == nil; tasks.Pause(ctx, idleLook) {
		m := read()
		if m.allocated-last < idleBytes && m.allocated-released > spareBytes && m.held > m.live+spareBytes {
			release()
			released = m.allocated
		}
		last = m.allocated
	}
}
