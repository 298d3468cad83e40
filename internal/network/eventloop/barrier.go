package eventloop

import (
	"sync"
	"sync/atomic"
)

// barrier lets the loops of a pool work in parallel and still share each group commit. If every loop committed for itself,
// most writes would wait for another loop's sync before their own, and more loops would be slower than one.
//
// A loop registers while it has writes, or expects some soon. The first to arrive calls Loops.Commit, and keeps it open until
// every registered loop has submitted its writes on its own thread. They all continue when that call returns. A loop
// unregisters before it sleeps, so an idle loop delays no commit.
type barrier struct {
	// loops and connections count those of the pool, and stalled the loops that have stalled and not yet exited.
	loops, connections, stalled atomic.Int32

	mu sync.Mutex
	// submitted wakes the loop that runs the commit, and finished the others.
	submitted, finished sync.Cond
	phase               commitPhase
	// commits is the number of finished commits.
	commits int
	// arrived is the number of registered loops that have submitted their writes to the current commit.
	registered, arrived int
}

type commitPhase uint8

const (
	phaseIdle commitPhase = iota
	phaseOpen
	phaseSyncing
)

func newBarrier() *barrier {
	b := &barrier{}
	b.submitted.L, b.finished.L = &b.mu, &b.mu
	return b
}

// inUse reports whether the loops should share their commits. More than loopSize connections fill several commits, and it
// is then better that some loops work while another syncs.
func (b *barrier) inUse() bool {
	return b.loops.Load() > 1 && b.connections.Load() <= loopSize && b.stalled.Load() == 0
}

// addRegistered changes the number of loops for which a commit waits.
func (b *barrier) addRegistered(delta int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.registered += delta; b.arrived >= b.registered {
		b.submitted.Signal()
	}
}

// addStalled changes the number of stalled loops. While there are any, no loop waits for another.
func (b *barrier) addStalled(delta int32) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stalled.Add(delta)
	b.submitted.Signal()
	b.finished.Broadcast()
}

// share has the effect of commit(work) for a registered loop, but may use another loop's call of commit.
func (b *barrier) share(commit func(work func()) bool, work func()) (more bool) {
	switch phase, number := b.enter(); phase {
	case phaseIdle:
		defer b.finish()
		return commit(func() {
			work()
			b.awaitArrivals()
		})
	case phaseOpen:
		work()
		return !b.awaitCommit(number) && commit(func() {})
	default:
		return commit(work)
	}
}

// enter waits for the end of a sync, and returns the phase that it then finds and the number of the current commit. After
// phaseIdle, the caller must run that commit.
func (b *barrier) enter() (found commitPhase, number int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.phase == phaseSyncing && b.stalled.Load() == 0 {
		b.finished.Wait()
	}
	if found = b.phase; found == phaseIdle {
		b.phase = phaseOpen
	}
	return found, b.commits
}

// awaitArrivals closes the commit once the other registered loops have submitted their writes.
func (b *barrier) awaitArrivals() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for b.arrived++; b.arrived < b.registered && b.stalled.Load() == 0; {
		b.submitted.Wait()
	}
	b.phase = phaseSyncing
}

// awaitCommit waits for the commit to which the caller has submitted its writes. It returns false if, because of a stall,
// the commit has not finished or may have missed some of them.
func (b *barrier) awaitCommit(number int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.commits != number || b.phase != phaseOpen {
		return false
	}
	if b.arrived++; b.arrived >= b.registered {
		b.submitted.Signal()
	}
	for b.commits == number && b.stalled.Load() == 0 {
		b.finished.Wait()
	}
	return b.commits != number
}

func (b *barrier) finish() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.phase, b.arrived = phaseIdle, 0
	b.commits++
	b.finished.Broadcast()
}
