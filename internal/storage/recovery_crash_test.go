package storage_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// TestRecoverySurvivesCrashAtEveryStep kills a process after a disk failure, leaving data in the page cache
// that is not on disk. It then crashes the machine at each write of the next recovery in turn. Recovery must
// not destroy anything based on data that the power failure can still lose. QUIRE_CRASH_RECOVERIES sets the
// number of histories; default 60.
func TestRecoverySurvivesCrashAtEveryStep(t *testing.T) {
	oneProcessor(t)
	tally := &tally{counts: map[string]int{}}
	deaths := 0
	for seed := range uint64(env(t, "QUIRE_CRASH_RECOVERIES", testscale.Pick(13, 60))) {
		died, err := crashRecoveries(t, seed, nil, tally)
		deaths += died
		if err != nil {
			var story strings.Builder
			_, _ = crashRecoveries(t, seed, &story, tally)
			t.Fatalf("history %d: %v\n%s", seed, err, &story)
		}
	}
	t.Logf("%d deaths: %v", deaths, tally)
}

// crashRecoveries runs one history and returns the number of crash points that it tested.
func crashRecoveries(t *testing.T, seed uint64, story io.Writer, tally *tally) (deaths int, err error) {
	synctest.Test(t, func(*testing.T) {
		w := newWorld(seed, story, tally)
		defer w.cleanup()
		w.clearFaults()
		if err = w.failedLife(); err != nil {
			return
		}
		for n := int64(0); err == nil; n++ {
			f := w.fork()
			f.disk.CrashAt(n)
			if _, err = f.open(); err != nil {
				f.cleanup()
				return
			}
			if !f.disk.Frozen() {
				deaths = int(n)
				f.cleanup()
				return
			}
			err = f.dead(n)
		}
	})
	return deaths, err
}

// failedLife runs a lifetime in which the disk fails during the workload and the process is then killed.
func (w *world) failedLife() error {
	if err := w.quietLife(); err != nil {
		return err
	}
	w.harm = faultState{}
	if _, err := w.open(); err != nil {
		return err
	}
	faults := []faultfs.Fault{{Err: syscall.EIO, Bytes: 1 << 20}, {Err: syscall.EIO}}
	w.failAt(w.rng.Int64N(60), faults[w.rng.IntN(2)], true)
	for range 12 {
		if err := w.burst(); err != nil {
			return err
		}
		if w.stopped() {
			break
		}
	}
	w.tracef("end: kill")
	old := w.disk
	w.disk = old.Clone()
	old.Freeze()
	w.store.Close() //nolint:errcheck // a store on a dead machine
	w.store = nil
	return nil
}

// fork returns an independent copy of the world.
func (w *world) fork() *world {
	f := *w
	f.rng = rand.New(rand.NewPCG(uint64(w.disk.Changes()), 3))
	f.disk = w.disk.Clone()
	f.tracks = nil
	for _, t := range w.tracks {
		f.tracks = append(f.tracks, &track{id: t.id, sure: t.sure, doubt: slices.Clone(t.doubt)})
	}
	return &f
}

// dead simulates a power failure after recovery halted at change n, and checks that the store opens again.
func (w *world) dead(n int64) error {
	if w.store != nil {
		w.store.Close() //nolint:errcheck // a store on a dead machine
	}
	for _, survive := range []int{0, 50} {
		f := w.fork()
		o := faultfs.CrashOptions{Seed: uint64(n), Survive: survive, Mixed: survive > 0}
		f.disk = w.disk.Crash(o)
		f.clearFaults()
		f.cacheKept = false
		f.tracef("the recovery died at change %d: %+v", n, o)
		if _, err := f.open(); err != nil || !f.reconciled {
			f.cleanup()
			return fmt.Errorf("recovery died at change %d: %w", n, err)
		}
		if err := f.close(); err != nil {
			return err
		}
	}
	return nil
}
