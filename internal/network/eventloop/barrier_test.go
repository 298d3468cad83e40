package eventloop

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
)

// barrierTest runs loops against a disk whose syncs finish when the test sends on disk.
type barrierTest struct {
	*barrier
	t               *testing.T
	disk            chan struct{}
	syncs, returned atomic.Int32
}

func withBarrier(t *testing.T, registered int, test func(*barrierTest)) {
	synctest.Test(t, func(t *testing.T) {
		b := &barrierTest{barrier: newBarrier(), t: t, disk: make(chan struct{})}
		defer close(b.disk)
		b.addRegistered(registered)
		test(b)
	})
}

func (b *barrierTest) arrive(work func()) {
	go func() {
		b.share(func(work func()) bool {
			work()
			b.syncs.Add(1)
			<-b.disk
			return false
		}, work)
		b.returned.Add(1)
	}()
	synctest.Wait()
}

func (b *barrierTest) expect(syncs, returned int32) {
	b.t.Helper()
	if synctest.Wait(); b.syncs.Load() != syncs || b.returned.Load() != returned {
		b.t.Fatalf("%d syncs started and %d loops returned, want %d and %d", b.syncs.Load(), b.returned.Load(), syncs, returned)
	}
}

func TestCommitWaitsForRegisteredLoops(t *testing.T) {
	withBarrier(t, 3, func(b *barrierTest) {
		b.arrive(func() {})
		b.arrive(func() {})
		b.expect(0, 0)
		b.addRegistered(-1)
		b.expect(1, 0)
		b.disk <- struct{}{}
		b.expect(1, 2)
	})
}

func TestLoopThatArrivesDuringSyncJoinsNextCommit(t *testing.T) {
	withBarrier(t, 1, func(b *barrierTest) {
		b.arrive(func() {})
		b.addRegistered(1)
		b.arrive(func() {})
		b.disk <- struct{}{}
		b.expect(1, 1)
		b.arrive(func() {})
		b.disk <- struct{}{}
		b.expect(2, 3)
	})
}

func TestStalledLoopDoesNotHoldCommitOpen(t *testing.T) {
	withBarrier(t, 2, func(b *barrierTest) {
		hangs := make(chan struct{})
		b.arrive(func() {})
		b.arrive(func() { <-hangs })
		b.addStalled(1)
		b.disk <- struct{}{}
		b.expect(1, 1)
		close(hangs)
		b.expect(2, 1) // the late writes get their own commit
	})
}

func TestLoopsStopWaitingForHungCommit(t *testing.T) {
	withBarrier(t, 2, func(b *barrierTest) {
		b.arrive(func() {})
		b.arrive(func() {})
		b.addRegistered(1)
		b.arrive(func() {})
		b.expect(1, 0)
		b.addStalled(1)
		b.expect(3, 0)
	})
}
