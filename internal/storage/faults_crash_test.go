package storage_test

import (
	"io"
	"math/rand/v2"
	"syscall"

	"github.com/quirelog/quire/internal/testing/faultfs"
)

// faultState tracks the faults injected during one process lifetime.
type faultState struct {
	// fired is set once any operation has been made to fail, and syncFailed once a sync has.
	fired, syncFailed bool
	// seen counts the operations since the injector was installed.
	seen int64
}

// arm picks a random fault for the next lifetime: none, a machine crash, one failed operation, or permanent
// disk failure.
func (w *world) arm() {
	w.harm = faultState{}
	w.disk.CrashAt(-1)
	w.disk.SetInjector(nil)
	at := w.rng.Int64N(8 << w.rng.IntN(7))
	switch w.rng.IntN(10) {
	case 0, 1:
	case 2, 3, 4, 5:
		w.crashAt(at)
	case 6, 7, 8:
		w.failAt(at, drawFault(w.rng), false)
	case 9:
		w.failAt(at, faultfs.Fault{Err: syscall.EIO}, true)
	}
}

func (w *world) crashAt(change int64) {
	w.tracef("  the machine stops at change %d", w.disk.Changes()+change)
	w.disk.CrashAt(w.disk.Changes() + change)
}

// failAt injects fault into operation number at, counted from now. If dead is set, all later operations fail
// too.
func (w *world) failAt(at int64, fault faultfs.Fault, dead bool) {
	w.tracef("  operation %d fails: %+v, for ever: %v", at, fault, dead)
	w.disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		n := w.harm.seen
		w.harm.seen++
		if n != at && (!dead || n < at) || !canFail(op.Kind) {
			return faultfs.Fault{}
		}
		w.harm.fired = true
		w.harm.syncFailed = w.harm.syncFailed || op.Kind.IsSync() && !fault.Crash
		w.tally.count("failed " + op.Kind.String())
		w.tracef("    %v is made to fail", op)
		if op.Kind == faultfs.Lock {
			fault.Done = false // otherwise the lock would be taken and never released
		}
		return fault
	})
}

// canFail excludes Close, whose failure a program cannot handle.
func canFail(k faultfs.Kind) bool { return k != faultfs.Close }

func drawFault(rng *rand.Rand) faultfs.Fault {
	f := faultfs.Fault{Err: []error{syscall.EIO, syscall.EIO, syscall.ENOSPC, io.ErrShortWrite}[rng.IntN(4)]}
	f.Bytes = rng.IntN(3) * rng.IntN(5000)
	f.Done = rng.IntN(4) == 0
	return f
}
