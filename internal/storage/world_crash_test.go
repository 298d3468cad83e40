package storage_test

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// dataDir is the store's directory. Initially it does not exist, but its parent does and is durable.
const dataDir = "srv/data"

// slowSync is the duration of a sync when world.slow is set.
const slowSync = 200 * time.Microsecond

// world simulates one store with its disk, workload and faults, across several process lifetimes.
type world struct {
	rng   *rand.Rand
	disk  *faultfs.FS
	cfg   storage.Config
	store *storage.Store
	tally *tally
	trace io.Writer // trace output; nil disables tracing

	tracks []*track
	nextID ident.SegmentID
	// maxSegments limits the number of segments.
	maxSegments int
	// full is set if the disk is small enough that operations may be rejected.
	full bool
	// slow is set if syncs take time, so that steps can be submitted during them.
	slow bool
	// reconciled is set once this lifetime has compared the store with the model. cacheKept is set if the page
	// cache has survived since the last comparison.
	reconciled, cacheKept bool
	// made is set once any Open has succeeded.
	made bool

	harm faultState
	// short is set if only transient faults are injected, which must not stop the store.
	short bool
}

// newWorld creates a world with a random configuration derived from seed.
func newWorld(seed uint64, story io.Writer, t *tally) *world {
	rng := rand.New(rand.NewPCG(seed, 0x51))
	w := &world{rng: rng, trace: story, tally: t, nextID: 1, full: rng.IntN(4) == 0}
	w.cfg = storage.Config{OpenFiles: 16, MinFreeBytes: -1, BallastReserve: -1, Observer: t}
	if rng.IntN(4) > 0 {
		w.cfg.SyncWorkers = 1 // a checkpoint syncs its files one at a time
	}
	w.tune()
	w.maxSegments = []int{4, 12, 24}[rng.IntN(3)]
	disk := faultfs.Config{
		Seed: seed, WriteBack: 30 * rng.IntN(3), FailedSyncKeeps: 50 * rng.IntN(2), FullSyncTo: rng.IntN(2) == 0,
	}
	if seed%3 == 0 { // allow fewer open files than there are segments
		w.cfg.FileLimit, disk.Handles = 16, 48
	}
	if w.slow = seed%4 >= 2; w.slow {
		disk.SyncTakes = slowSync
	}
	if seed%5 > 0 {
		w.cfg.BallastReserve = 128 << 10 // without a ballast, no write is deferred
	}
	if w.full {
		w.cfg.MinFreeBytes, w.cfg.BallastReserve = 16<<10, 128<<10
		disk.Capacity = 64<<10*int64(2*w.cfg.JournalFiles) + 128<<10 + 150<<10 + rng.Int64N(400<<10)
	}
	if story != nil {
		disk.Trace = func(op faultfs.Op, err error) {
			if op.Kind.Changes() || err != nil && !errors.Is(err, io.EOF) {
				w.tracef("    %v%s", op, ending(err))
			}
		}
	}
	w.disk = faultfs.New(disk)
	w.must(w.disk.MkdirAll("srv", 0o755))
	root, err := w.disk.OpenDir("/")
	w.must(err)
	w.must(root.Sync())
	w.must(root.Close())
	return w
}

// tune randomizes the settings that an operator may change between restarts.
func (w *world) tune() {
	w.cfg.JournalFileBytes = []int64{64 << 10, 64 << 10, 128 << 10}[w.rng.IntN(3)]
	w.cfg.JournalFiles = 1 + w.rng.IntN(4)
	w.cfg.DirectBytes = []int{2 << 10, 8 << 10, 64 << 10}[w.rng.IntN(3)]
	w.cfg.MarkBytes = []int64{4 << 10, 64 << 10, 1 << 20}[w.rng.IntN(3)]
	w.cfg.TailCacheBytes = []int64{1, 16 << 10, 1 << 20}[w.rng.IntN(3)]
}

func (w *world) must(err error) {
	if err != nil {
		panic(err)
	}
}

func ending(err error) string {
	if err == nil {
		return ""
	}
	return ": " + err.Error()
}

func (w *world) tracef(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, format+"\n", args...)
	}
}

// run simulates several lifetimes with random faults, and then one without faults in which every check must
// pass.
func (w *world) run() error {
	for n := range 2 + w.rng.IntN(4) {
		w.tracef("life %d", n+1)
		if err := w.between(); err != nil {
			return err
		}
		w.arm()
		if err := w.live(); err != nil {
			return err
		}
	}
	w.clearFaults()
	if w.made {
		if err := w.doctor(); err != nil {
			return err
		}
	}
	return w.lastLife()
}

// between sometimes changes the configuration or runs a repair while the store is closed.
func (w *world) between() error {
	if w.rng.IntN(5) == 0 {
		w.tune()
	}
	if w.made && !w.full && w.rng.IntN(15) == 0 {
		w.tracef("  a doctor is told to repair")
		w.harm = faultState{}
		w.disk.SetInjector(nil)
		r, err := storage.Doctor(w.disk, dataDir, true)
		if err != nil || !r.Sound() {
			return broken("doctor: %+v, %v", r.Findings, err)
		}
	}
	return nil
}

// clearFaults removes all injected faults and the capacity limit.
func (w *world) clearFaults() {
	w.disk.SetInjector(nil)
	w.disk.CrashAt(-1)
	w.disk.SetCapacity(0)
	w.harm = faultState{}
	w.full, w.short = false, false
}

// waitIdle waits until all of the store's goroutines are blocked.
func waitIdle() { synctest.Wait() }

// violation is an error for a broken guarantee, as opposed to an operation that failed because of an injected
// fault.
type violation struct{ what string }

func (v *violation) Error() string { return v.what }

func broken(format string, args ...any) error {
	return &violation{fmt.Sprintf(format, args...)}
}
