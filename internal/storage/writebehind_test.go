package storage

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// DeferredBytes lets the crash histories check that they exercise deferred writes.
func (s *Store) DeferredBytes() int64 { return s.behind.bytes.Load() }

// wideStore is a store whose segments all get a record in each group commit.
type wideStore struct {
	*Store
	t    *testing.T
	disk *faultfs.FS
	all  []*Segment
	// acknowledged holds the batches of each segment, concatenated.
	acknowledged map[ident.SegmentID][]byte
	// writes, syncs and bytesRead count the operations on segment files.
	writes, syncs, bytesRead atomic.Int64
}

var wideConfig = Config{JournalFileBytes: 512 << 10, BallastReserve: 64 << 10, MinFreeBytes: 64 << 10, TailCacheBytes: 256 << 10}

func withWideStore(t *testing.T, segments int, test func(*testing.T, *wideStore)) {
	synctest.Test(t, func(t *testing.T) {
		w := &wideStore{t: t, acknowledged: map[ident.SegmentID][]byte{}}
		w.disk = faultfs.New(faultfs.Config{Capacity: 64 << 20, Trace: w.count})
		var err error
		if w.Store, err = Open(w.disk, "d", wideConfig); err != nil {
			t.Fatal(err)
		}
		defer func() { _ = w.Close() }()
		for id := range ident.SegmentID(segments) {
			w.all = append(w.all, create(t, w.Store, id+1))
		}
		test(t, w)
	})
}

func (w *wideStore) count(op faultfs.Op, _ error) {
	switch {
	case !strings.HasSuffix(op.Path, ".seg"):
	case op.Kind == faultfs.Write:
		w.writes.Add(1)
	case op.Kind == faultfs.SyncData:
		w.syncs.Add(1)
	case op.Kind == faultfs.Read:
		w.bytesRead.Add(op.Len)
	}
}

// tryRound appends a record of the given size to each segment in one group commit.
func (w *wideStore) tryRound(size int) (failed error) {
	synctest.Wait()
	w.Lead(func() {
		for _, g := range w.all {
			b := stamped(w.t, g, 1, size)
			failed = errors.Join(failed, g.Append(b, func(err error) {
				if failed = errors.Join(failed, err); err == nil {
					w.acknowledged[g.ID()] = append(w.acknowledged[g.ID()], b...)
				}
			}))
		}
	})
	synctest.Wait()
	return failed
}

func (w *wideStore) rounds(n, size int) {
	w.t.Helper()
	for range n {
		if err := w.tryRound(size); err != nil {
			w.t.Fatal(err)
		}
	}
}

// checkContent checks that s has exactly the acknowledged batches, without the help of its tail cache.
func (w *wideStore) checkContent(s *Store) {
	w.t.Helper()
	for id, want := range w.acknowledged {
		g, _ := s.Segment(id)
		s.tail.drop(g)
		var got []byte
		for b, err := range g.Scan(0, g.DurableEnd()) {
			if got = append(got, b...); err != nil {
				w.t.Fatal(err)
			}
		}
		if !bytes.Equal(got, want) {
			w.t.Fatalf("segment %v has %d bytes that differ from the %d acknowledged", id, len(got), len(want))
		}
	}
}

// checkDurable checks the content now, after a kill and after a power failure.
func (w *wideStore) checkDurable() {
	w.t.Helper()
	w.checkContent(w.Store)
	for _, disk := range []*faultfs.FS{w.disk.Clone(), w.disk.Crash(faultfs.CrashOptions{})} {
		s, err := Open(disk, "d", wideConfig)
		if err != nil {
			w.t.Fatal(err)
		}
		defer func() { _ = s.Close() }()
		w.checkContent(s)
	}
}

func (w *wideStore) idle() {
	tasks.Pause(w.t.Context(), tailExpiryInterval)
	synctest.Wait()
}

func (w *wideStore) failSegmentWrites(err error) {
	w.disk.SetInjector(func(op faultfs.Op) (f faultfs.Fault) {
		if op.Kind == faultfs.Write && strings.HasSuffix(op.Path, ".seg") {
			f.Err, f.Bytes = err, 100
		}
		return f
	})
}

func TestGroupCommitsShareSegmentWrites(t *testing.T) {
	withWideStore(t, 8, func(t *testing.T, w *wideStore) {
		w.rounds(20, 100)
		w.idle()
		if writes, held := w.writes.Load(), w.behind.bytes.Load(); writes != 2*8 || held != 0 {
			t.Errorf("an idle store has made %d writes to 8 files and holds %d bytes, want 2 each and none", writes, held)
		}
		w.checkDurable()
	})
}

func TestDeferredBatchesSurviveCheckpoints(t *testing.T) {
	withWideStore(t, 16, func(t *testing.T, w *wideStore) {
		for w.checkpoints.reached < 3 {
			before := w.checkpoints.reached
			if w.rounds(1, 2000); w.checkpoints.reached > before {
				w.checkDurable()
			}
			if held := w.behind.bytes.Load(); held > wideConfig.TailCacheBytes {
				t.Fatalf("%d bytes are deferred, limit is %d", held, wideConfig.TailCacheBytes)
			}
		}
	})
}

func TestDeferredBatchesPrecedeOtherChanges(t *testing.T) {
	withWideStore(t, 4, func(t *testing.T, w *wideStore) {
		w.rounds(3, 100)
		kept := w.acknowledged[1]
		w.rounds(3, 100)
		large := stamped(t, w.all[1], 1, w.cfg.DirectBytes)
		appendWait(t, w.all[1], large)
		_, err := w.all[2].Seal()
		if err := errors.Join(err, w.all[0].Truncate(3), w.Delete(4)); err != nil {
			t.Fatal(err)
		}
		w.acknowledged[1], w.acknowledged[2] = kept, append(w.acknowledged[2], large...)
		delete(w.acknowledged, 4)
		if held := w.behind.bytes.Load(); held != 0 {
			t.Errorf("%d bytes are still deferred", held)
		}
		w.idle()
		w.checkDurable()
	})
}

func TestDeferredBatchesUseBallastOfFullDisk(t *testing.T) {
	withWideStore(t, 4, func(t *testing.T, w *wideStore) {
		w.rounds(10, 3000)
		usage, err := w.disk.GetDiskUsage("d")
		if err != nil || w.behind.bytes.Load() == 0 {
			t.Fatalf("%d bytes are deferred: %v", w.behind.bytes.Load(), err)
		}
		w.disk.SetCapacity(int64(usage.UsedBytes))
		w.idle()
		if held := w.behind.bytes.Load(); held != 0 {
			t.Errorf("%d bytes are still deferred", held)
		}
		if err := w.tryRound(3000); status.CodeOf(err) != status.DiskFull {
			t.Errorf("append to a full disk: %v, want disk_full", err)
		}
		w.checkDurable()
	})
}

func TestFailedFlushLosesNothing(t *testing.T) {
	for cause, stops := range map[error]bool{syscall.ENOSPC: false, syscall.ENOMEM: false, syscall.EIO: true} {
		withWideStore(t, 4, func(t *testing.T, w *wideStore) {
			w.rounds(10, 100)
			w.failSegmentWrites(cause)
			_ = w.betweenRounds(func(w *writer) error {
				w.beginGeneration() // requests a checkpoint
				return nil
			})
			w.idle()
			if err := w.Err(); (err != nil) != stops {
				t.Errorf("after %v, the store's error is %v", cause, err)
			}
			w.disk.SetInjector(nil)
			w.checkDurable()
			w.idle()
			if reached := w.checkpoints.reached; (reached == 0) != stops {
				t.Errorf("after %v, checkpoints have reached generation %d", cause, reached)
			}
			w.checkDurable()
		})
	}
}

func TestReplayReadsLargeBatchesOnce(t *testing.T) {
	withWideStore(t, 1, func(t *testing.T, w *wideStore) {
		w.rounds(10, 100<<10)
		w.checkContent(w.Store)
		if read, stored := w.bytesRead.Load(), int64(len(w.acknowledged[1])); read > stored+stored/100 {
			t.Errorf("read %d bytes to replay %d", read, stored)
		}
	})
}

func TestManySegmentsAreSyncedForEverySecondJournalFile(t *testing.T) {
	const segments, files = 70, 4
	withWideStore(t, segments, func(t *testing.T, w *wideStore) {
		w.rounds(1, 1000)
		for last := w.writer.generation + files; w.writer.generation < last; {
			w.rounds(1, 1000)
			w.idle()
		}
		if syncs := w.syncs.Load(); syncs != segments*files/2 {
			t.Errorf("%d syncs of %d segments for %d journal files", syncs, segments, files)
		}
		w.checkDurable()
	})
}

func TestFailedWritebackStopsStore(t *testing.T) {
	withWideStore(t, 2, func(t *testing.T, w *wideStore) {
		w.rounds(2, 100)
		w.disk.SetInjector(func(op faultfs.Op) (f faultfs.Fault) {
			if op.Kind == faultfs.SyncTo {
				f.Err = syscall.ENOSPC
			}
			return f
		})
		if err := w.all[0].Writeback(); err == nil || w.Err() == nil {
			t.Errorf("writeback returned %v, and the store's error is %v", err, w.Err())
		}
	})
}
