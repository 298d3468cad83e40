// Package world is the environment of a simulated cluster: virtual time, randomness, a network and machines.
// The network delays, drops, duplicates and reorders messages, and partitions in one or both directions.
// Machines have drifting clocks, disks that lose unsynced writes, and processes that crash and pause.
//
// Everything runs as callbacks on one goroutine, ordered by virtual time, and all randomness comes from one
// seed. A run is therefore reproducible, provided that callers use no other clock or random source and do not
// depend on map order.
package world

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/quirelog/quire/internal/replication/quorum"
)

// MaxMachines is the maximum number of machines in a World.
const MaxMachines = 128

// World is the event queue, clock and network of one simulation run.
type World struct {
	Rand *rand.Rand
	Now  quorum.Instant // true time; simulated processes see only their machine's clock
	// Calm turns off random message loss, duplication and latency spikes in the network and the disks.
	Calm   bool
	Counts Counts
	// Trace holds the most recent events if Tracing is set.
	Tracing bool
	Trace   []string

	queue    events
	number   uint64
	lives    int
	machines int
	block    [MaxMachines][MaxMachines]bool // blocked links, indexed by sender and receiver
	cuts     int                            // counts calls of Heal, so that a later call cancels an earlier one's timer
}

// Counts records how often each kind of event occurred, so that tests can check coverage.
type Counts struct{ Steps, Crashes, Pauses, Cuts, NoRoom, DiskFailures, Healed int }

// New returns a World with no machines.
func New(seed uint64) *World { return &World{Rand: rand.New(rand.NewPCG(seed, 4))} }

// Broken is the panic value of Fail. It describes the violated invariant.
type Broken string

// Fail reports an invariant violation by panicking with a Broken value.
func (w *World) Fail(format string, args ...any) {
	what := fmt.Sprintf(format, args...)
	w.Logf("BROKEN %s", what)
	panic(Broken(what))
}

// Must panics if err is not nil. Use it for errors that should be impossible.
func (w *World) Must(err error) {
	if err != nil {
		panic(err)
	}
}

// Logf adds an event to the trace.
func (w *World) Logf(format string, args ...any) {
	if !w.Tracing {
		return
	}
	if len(w.Trace) > 60000 {
		w.Trace = slices.Delete(w.Trace, 0, 30000)
	}
	w.Trace = append(w.Trace, fmt.Sprintf("%10.3fms  %s", float64(w.Now)/1e6, fmt.Sprintf(format, args...)))
}
