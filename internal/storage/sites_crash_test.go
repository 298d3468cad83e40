package storage_test

import (
	"io"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
)

// siteFaults lists the faults injected at each operation.
var siteFaults = []faultfs.Fault{
	{Crash: true},
	{Err: syscall.EIO},
	{Err: syscall.EIO, Done: true},
	{Err: syscall.ENOSPC},
	{Err: io.ErrShortWrite, Bytes: 700},
}

// TestEveryCallSiteMayFail injects each kind of fault at each disk operation of a history's second lifetime,
// one at a time. By default it tests every 70th operation, or every 7th with QUIRE_LONG=1.
// QUIRE_CRASH_SITES=N tests every Nth, and uses more histories if N is below 7.
func TestEveryCallSiteMayFail(t *testing.T) {
	oneProcessor(t)
	stride := env(t, "QUIRE_CRASH_SITES", testscale.Pick(70, 7))
	histories := 4 // two of them with slow syncs
	if stride < 7 {
		histories = 20
	}
	tally := &tally{counts: map[string]int{}}
	runs := 0
	for seed := range uint64(histories) {
		total, _ := site(t, seed, -1, faultfs.Fault{}, nil, tally)
		for at := int64(seed) % int64(stride); at < total; at += int64(stride) {
			for _, fault := range siteFaults {
				runs++
				_, err := site(t, seed, at, fault, nil, tally)
				if err == nil {
					continue
				}
				var story strings.Builder
				_, _ = site(t, seed, at, fault, &story, tally)
				t.Fatalf("history %d, operation %d of %d, %+v: %v\n%s", seed, at, total, fault, err, &story)
			}
		}
	}
	t.Logf("%d runs: %v", runs, tally)
}

// site runs one history with a fault at one operation of its second lifetime, and returns the number of
// operations in that lifetime.
func site(
	t *testing.T, seed uint64, at int64, fault faultfs.Fault, story *strings.Builder, tally *tally,
) (total int64, err error) {
	synctest.Test(t, func(*testing.T) {
		var told io.Writer
		if story != nil {
			told = story
		}
		w := newWorld(seed, told, tally)
		defer w.cleanup()
		if err = w.quietLife(); err != nil {
			return
		}
		w.harm = faultState{}
		w.failAt(at, fault, false)
		if err = w.live(); err == nil {
			total = w.harm.seen
			w.clearFaults()
			err = w.lastLife()
		}
	})
	return total, err
}

// quietLife fills a store without faults, and then closes or crashes it.
func (w *world) quietLife() error {
	if _, err := w.open(); err != nil {
		return err
	}
	for range 8 {
		if err := w.work(); err != nil {
			return err
		}
	}
	if w.rng.IntN(2) == 0 {
		return w.end(true)
	}
	return w.close()
}
