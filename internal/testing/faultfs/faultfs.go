// Package faultfs is an in-memory file system for testing crash safety and I/O error handling.
//
// It models a page cache over a disk. Reads see the cache, and only a sync guarantees that data reaches the
// disk. [FS.Crash] returns one of the states that a power failure could leave. An [Injector] is consulted on
// every operation and can fail it, perform part of it, fail it after it took effect, or halt the machine.
//
// The model has these properties:
//
//   - Data and directory entries that were synced successfully survive every crash.
//   - Each unsynced sector and directory change may or may not survive, independently.
//   - As on Linux, a failed sync marks dirty sectors clean without writing them, and reads still see them.
//   - All randomness derives from seeds and path names, never from the order in which files are visited.
//
// Only tests and fault-injection tools import this package.
package faultfs

import (
	"errors"
	"hash/fnv"
	"io/fs"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// ErrCrashed is returned by every operation after the simulated machine has halted.
var ErrCrashed = errors.New("faultfs: the machine has stopped")

// Config configures an FS. The zero value has no limits and no random faults.
type Config struct {
	// Seed seeds all random choices made while the file system runs.
	Seed uint64
	// Capacity limits the allocated bytes, which are counted in 4 KiB blocks. Zero means no limit.
	Capacity int64
	// Handles limits the number of open files; further opens fail with EMFILE. Zero means no limit.
	Handles int
	// WriteBack is the percent chance that a dirty sector reaches the disk before it is overwritten, so that a
	// crash can expose the older of two unsynced versions. Default 0.
	WriteBack int
	// FailedSyncKeeps is the percent chance that a sector or directory change reaches the disk even though its
	// sync fails. Default 0.
	FailedSyncKeeps int
	// FullSyncTo makes SyncTo perform and report a full sync. By default SyncTo guarantees nothing, and writes
	// each dirty sector with the WriteBack chance.
	FullSyncTo bool
	// SyncTakes is the duration of SyncData, during which other operations can run. The sync captures the
	// file's content halfway through. Default 0.
	SyncTakes time.Duration
	// Trace, if not nil, is called with each operation and its result. It runs with the file system locked and
	// must not use the file system.
	Trace func(op Op, err error)
}

// FS is an in-memory vfs.FS with fault injection. It is safe for concurrent use.
type FS struct {
	mu      sync.Mutex
	cfg     Config
	root    *node
	pending []change // unsynced directory changes, oldest first
	locked  map[string]bool
	counts  Counters

	// used is the total of allocated bytes. The limbo field counts the portion held by removed files that a
	// crash could still bring back.
	used, limbo int64
	handles     int

	// resumed is closed when the syncs that HoldSyncs blocks may continue. It is nil if they were never blocked.
	resumed chan struct{}

	inject  Injector
	crashAt int64
	frozen  bool
	ops     int64
	changes int64
}

var _ vfs.FS = (*FS)(nil)

// New returns an empty file system.
func New(cfg Config) *FS {
	f := &FS{
		cfg:     cfg,
		root:    newDir("/"),
		locked:  map[string]bool{},
		crashAt: -1,
	}
	f.root.links, f.root.claims = 1, 1
	return f
}

// SetInjector sets the function that chooses faults. A nil Injector disables injection.
func (f *FS) SetInjector(in Injector) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.inject = in
}

// HoldSyncs makes syncs block until resume is called. Other operations continue. Calling resume again has no effect.
func (f *FS) HoldSyncs() (resume func()) {
	resumed := make(chan struct{})
	f.mu.Lock()
	defer f.mu.Unlock()
	f.resumed = resumed
	return sync.OnceFunc(func() { close(resumed) })
}

// awaitResume blocks while HoldSyncs is in effect. The caller must not hold f.mu.
func (f *FS) awaitResume() {
	f.mu.Lock()
	resumed := f.resumed
	f.mu.Unlock()
	if resumed != nil {
		<-resumed
	}
}

// SetCapacity changes the limit on allocated bytes, to simulate another program filling or freeing the disk.
// Zero removes the limit.
func (f *FS) SetCapacity(bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cfg.Capacity = bytes
}

// NoMoreHandles limits open files to the number open now, to simulate the process running out of descriptors.
func (f *FS) NoMoreHandles() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cfg.Handles = f.handles
}

// FreeHandles removes the limit on open files.
func (f *FS) FreeHandles() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.cfg.Handles = 0
}

// CrashAt makes the machine halt instead of performing modifying operation number n, as counted by Changes. A
// negative n disables this.
func (f *FS) CrashAt(n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.crashAt = n
}

// Freeze halts the machine immediately. Every later operation returns ErrCrashed.
func (f *FS) Freeze() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.frozen = true
}

// Frozen reports whether the machine has halted.
func (f *FS) Frozen() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.frozen
}

// Changes returns the number of operations so far that could affect the state after a crash.
func (f *FS) Changes() int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.changes
}

// Counters holds the I/O statistics of a file system.
type Counters struct {
	Reads, Writes, Syncs int64
	// BytesRead and BytesWritten count the bytes actually transferred.
	BytesRead, BytesWritten int64
}

// ResetCounts sets the statistics to zero.
func (f *FS) ResetCounts() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts = Counters{}
}

// TotalCount returns the statistics summed over all files.
func (f *FS) TotalCount() Counters {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.counts
}

// newRand returns a random source for one path, so that operations on one file never affect the random choices
// for another.
func newRand(seed uint64, name string) *rand.Rand {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return rand.New(rand.NewPCG(seed, h.Sum64()))
}

// hit returns true with the given percent chance.
func hit(rng *rand.Rand, percent int) bool {
	return percent >= 100 || percent > 0 && rng.IntN(100) < percent
}

// wrap wraps a non-nil err in an fs.PathError, as package os does.
func wrap(op Op, err error) error {
	if err == nil {
		return nil
	}
	return &fs.PathError{Op: op.Kind.String(), Path: op.Path, Err: err}
}
