package storage_test

import (
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// shortages lists the transient faults and the operations that each can affect. EINTR applies only to calls
// that the standard library does not retry.
var shortages = []struct {
	fault faultfs.Fault
	meets func(faultfs.Kind) bool
}{
	{faultfs.Fault{Err: syscall.EMFILE}, func(k faultfs.Kind) bool { return k == faultfs.Open || k == faultfs.Create }},
	{faultfs.Fault{Err: syscall.ENOMEM, Bytes: 700}, func(k faultfs.Kind) bool { return !k.IsSync() }},
	{faultfs.Fault{Err: syscall.EINTR}, func(k faultfs.Kind) bool {
		return k == faultfs.SyncData || k == faultfs.Preallocate || k == faultfs.Usage
	}},
}

// TestStoreSurvivesTransientErrors injects EMFILE, ENOMEM or EINTR at each operation of a lifetime in turn,
// sometimes for several consecutive operations. Requests may be rejected, but the store must keep running.
// QUIRE_CRASH_SITES works as in TestEveryCallSiteMayFail.
func TestStoreSurvivesTransientErrors(t *testing.T) {
	oneProcessor(t)
	stride := int64(env(t, "QUIRE_CRASH_SITES", testscale.Pick(70, 7)))
	tally := &tally{counts: map[string]int{}}
	for seed := range uint64(4) {
		total, _ := site(t, seed, -1, faultfs.Fault{}, nil, tally)
		for at := int64(seed) % stride; at < total; at += stride {
			for n := range shortages {
				err := shortage(t, seed, at, n, nil, tally)
				if err == nil {
					continue
				}
				var story strings.Builder
				_ = shortage(t, seed, at, n, &story, tally)
				t.Fatalf("history %d, from operation %d of %d, %+v: %v\n%s", seed, at, total, shortages[n].fault, err, &story)
			}
		}
	}
	t.Logf("%v", tally)
}

// shortage runs one history with a transient fault in its second lifetime, at operation at and up to 12
// following ones.
func shortage(t *testing.T, seed uint64, at int64, n int, story *strings.Builder, tally *tally) (err error) {
	synctest.Test(t, func(*testing.T) {
		w := newWorld(seed, nil, tally)
		if story != nil {
			w = newWorld(seed, story, tally)
		}
		defer w.cleanup()
		if err = w.quietLife(); err != nil {
			return
		}
		w.harm = faultState{}
		w.injectShortage(at, at%13, n)
		if err = w.live(); err == nil {
			w.clearFaults()
			err = w.lastLife()
		}
	})
	return err
}

// injectShortage injects shortages[n] into operations from through from+more.
func (w *world) injectShortage(from, more int64, n int) {
	s := shortages[n]
	w.short = true
	w.disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		at := w.harm.seen
		w.harm.seen++
		if at < from || at > from+more || !s.meets(op.Kind) || !canFail(op.Kind) {
			return faultfs.Fault{}
		}
		w.harm.fired = true
		w.tracef("    %v meets %v", op, s.fault.Err)
		w.tally.count(s.fault.Err.Error())
		return s.fault
	})
}
