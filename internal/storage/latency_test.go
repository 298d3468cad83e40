package storage

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

const (
	// cloudSync is the duration of a sync on a network disk.
	cloudSync = 2500 * time.Microsecond
	// largeRecord is the size of a record that the largeWriter commits in a store from openSmall.
	largeRecord = 8 << 10
)

var everySecond = Durability{Weak: true, Interval: time.Second}

// openSmall opens a store with small files, and closes it at the end of the test.
func openSmall(t testing.TB, disk vfs.FS) *Store {
	t.Helper()
	s, err := Open(disk, "d", Config{JournalFileBytes: 1 << 20, DirectBytes: largeRecord, BallastReserve: -1, MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func createWith(t testing.TB, s *Store, d Durability) *Segment {
	t.Helper()
	g, err := s.Create(Meta{ID: ident.SegmentID(s.Len() + 1), Range: 1, Epoch: 1, Durability: d})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// submitAppend appends a record of the given size, and returns a channel for the result.
func submitAppend(t testing.TB, g *Segment, size int) <-chan error {
	result := make(chan error, 1)
	if err := g.Append(stamped(t, g, 1, size), func(err error) { result <- err }); err != nil {
		result <- err
	}
	return result
}

// neighbors are other segments, each with a writer that pauses for up to twice the given time between appends.
type neighbors struct {
	count      int
	durability Durability
	size       int
	pause      time.Duration
}

// start runs the writers until the returned function is called.
func (n neighbors) start(t testing.TB, s *Store) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var segments []*Segment
	for range n.count {
		segments = append(segments, createWith(t, s, n.durability))
	}
	var writers sync.WaitGroup
	for i, g := range segments {
		writers.Go(func() {
			for draw := rand.New(rand.NewPCG(uint64(i), 0)); ctx.Err() == nil; {
				tasks.Pause(ctx, time.Duration(draw.Int64N(int64(2*n.pause))))
				if err := <-submitAppend(t, g, n.size); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	return func() { cancel(); writers.Wait() }
}

// timeAppend returns the latency of a small append.
func timeAppend(t testing.TB, g *Segment) time.Duration {
	began := time.Now()
	if err := <-submitAppend(t, g, 10); err != nil {
		t.Fatal(err)
	}
	return time.Since(began)
}

func p99(latencies []time.Duration) time.Duration {
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100]
}

func TestSyncedAppendsDoNotWaitForOtherSegmentsSyncs(t *testing.T) {
	measure := func(n neighbors, period time.Duration) (latency time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			s := openSmall(t, faultfs.New(faultfs.Config{SyncTakes: cloudSync}))
			g := createWith(t, s, Durability{})
			defer n.start(t, s)()
			var latencies []time.Duration
			for began := time.Now(); time.Since(began) < period; {
				latencies = append(latencies, timeAppend(t, g))
			}
			latency = p99(latencies)
		})
		return latency
	}
	alone := measure(neighbors{}, time.Second)
	for _, tt := range []struct {
		name string
		neighbors
		period time.Duration
	}{
		{"200 segments synced every second", neighbors{200, everySecond, 10, 100 * time.Millisecond}, 2 * time.Second},
		{"64 segments with large writes", neighbors{64, Durability{}, largeRecord, time.Millisecond}, 50 * time.Millisecond},
	} {
		if got := measure(tt.neighbors, tt.period); got > 2*alone {
			t.Errorf("beside %s, p99 is %v; want at most twice the %v that it is alone", tt.name, got, alone)
		}
	}
}

func TestLargeWritesToManySegmentsTakeOneSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openSmall(t, faultfs.New(faultfs.Config{SyncTakes: cloudSync}))
		var segments []*Segment
		for range maxLargeWrites {
			segments = append(segments, createWith(t, s, Durability{}))
		}
		began := time.Now()
		var results []<-chan error
		for _, g := range segments {
			results = append(results, submitAppend(t, g, largeRecord))
		}
		for _, result := range results {
			if err := <-result; err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != cloudSync {
			t.Errorf("the writes took %v, want %v", took, cloudSync)
		}
	})
}

// An event loop commits inline while SyncsQuickly is true, and serves nothing else meanwhile. A request that arrives just then
// waits that long before it is replicated, and then for a follower's sync.
func TestFasterDiskIsNotSlowerForEventLoop(t *testing.T) {
	var previous time.Duration
	for _, micros := range []time.Duration{200, 500, 1000, 1900, 2100, 4000} {
		synctest.Test(t, func(t *testing.T) {
			syncTime := micros * time.Microsecond
			s := openSmall(t, faultfs.New(faultfs.Config{SyncTakes: syncTime}))
			g := createWith(t, s, Durability{})
			for range slowSyncStreak {
				timeAppend(t, g)
			}
			synctest.Wait()
			began := time.Now()
			if s.SyncsQuickly() {
				s.Lead(func() { submitAppend(t, g, 10) })
			}
			blocked := time.Since(began)
			if inline := blocked > 0; inline != (micros == 200) || blocked+syncTime < previous {
				t.Errorf("with syncs of %v the loop blocks for %v; a request took %v on a faster disk", syncTime, blocked, previous)
			}
			previous = blocked + syncTime
		})
	}
}

func TestPaceNeedsStreakOfSlowSyncs(t *testing.T) {
	var p commitPace
	commit := func(n int, took time.Duration, journal, wantQuick bool) {
		t.Helper()
		for range n {
			if journal {
				p.recordSync(took)
			}
			p.recordRound(RoundStats{Journal: journal, Took: took})
		}
		if p.quick() != wantQuick {
			t.Errorf("after %d commits of %v, quick is %v", n, took, p.quick())
		}
	}
	commit(slowSyncStreak-1, slowSyncTime, true, true)
	commit(1, slowSyncTime, true, false)
	commit(slowRoundMemory, 0, false, true) // appends that need no sync are quick on a slow disk too
	commit(1, slowSyncTime, true, false)
	commit(slowRoundMemory, slowSyncTime-1, true, true)
}

// hangingSegment returns a disk on which the syncs of segment 1 block until resume is called.
func hangingSegment() (disk *slowFS, resume func()) {
	resumed := make(chan struct{})
	prefix, _, _ := strings.Cut(segmentPath(1, 0), "-")
	return &slowFS{faultfs.New(faultfs.Config{}), func(what, name string) {
		if what == "sync" && strings.Contains(name, prefix+"-") {
			<-resumed
		}
	}}, sync.OnceFunc(func() { close(resumed) })
}

func TestLargeWriteHoldsOnlyItsOwnSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, resume := hangingSegment()
		defer resume()
		s := openSmall(t, disk)
		g, other := createWith(t, s, Durability{}), createWith(t, s, Durability{})
		large := submitAppend(t, g, largeRecord)
		synctest.Wait()
		small, closed := submitAppend(t, g, 10), make(chan error, 1)
		timeAppend(t, other)
		virtual.Sleep(time.Minute)
		if got := s.CommitPending(); got != time.Minute {
			t.Errorf("CommitPending = %v after a minute in a sync", got)
		}
		go func() { closed <- s.Close() }()
		if synctest.Wait(); len(large)+len(small)+len(closed) > 0 || g.DurableEnd() > 0 {
			t.Fatal("the large write, the append after it or Close has completed before the sync")
		}
		resume()
		for _, result := range []<-chan error{large, small, closed} {
			if err := <-result; err != nil {
				t.Error(err)
			}
		}
		afterPowerCut(t, disk.Crash(faultfs.CrashOptions{}), 2)
	})
}

func TestFailedLargeWriteFailsAppendsHeldBehindIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, resume := hangingSegment()
		s := openSmall(t, disk)
		g := createWith(t, s, Durability{})
		large := submitAppend(t, g, largeRecord)
		synctest.Wait()
		small := submitAppend(t, g, 10)
		timeAppend(t, createWith(t, s, Durability{}))
		disk.SetInjector(failSegmentSyncs)
		resume()
		for _, result := range []<-chan error{large, small} {
			if err := <-result; status.CodeOf(err) != status.StoreFailed {
				t.Errorf("got %v, want store_failed", err)
			}
		}
	})
}

func TestRejectedWriteIsErased(t *testing.T) {
	for _, size := range []int{10, largeRecord} {
		synctest.Test(t, func(t *testing.T) {
			disk := faultfs.New(faultfs.Config{})
			g := createWith(t, openSmall(t, disk), Durability{})
			timeAppend(t, g)
			var failed atomic.Bool
			disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
				if op.Kind == faultfs.Write && strings.HasSuffix(op.Path, ".seg") && !failed.Swap(true) {
					return faultfs.Fault{Err: syscall.ENOSPC, Done: true}
				}
				return faultfs.Fault{}
			})
			if err := <-submitAppend(t, g, size); status.CodeOf(err) != status.DiskFull {
				t.Fatalf("append of %d bytes: got %v, want disk_full", size, err)
			}
			afterPowerCut(t, disk.Crash(faultfs.CrashOptions{Survive: 100}), 1)
			if err := <-submitAppend(t, g, size); err != nil {
				t.Fatal(err)
			}
			afterPowerCut(t, disk.Crash(faultfs.CrashOptions{}), 2)
		})
	}
}

func failSegmentSyncs(op faultfs.Op) (f faultfs.Fault) {
	if op.Kind == faultfs.SyncData && strings.HasSuffix(op.Path, ".seg") {
		f.Err = syscall.EIO
	}
	return f
}

func TestLargeWritesInFlightCountAgainstQueueLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{SyncTakes: cloudSync})
		const size = 64 << 10
		s, err := Open(disk, "d", Config{JournalFileBytes: 1 << 20, DirectBytes: size, RoundBytes: size, QueueBytes: 2 * size, BallastReserve: -1})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for _, g := range []*Segment{createWith(t, s, Durability{}), createWith(t, s, Durability{}), createWith(t, s, Durability{})} {
			submitAppend(t, g, size)
		}
		if synctest.Wait(); status.CodeOf(s.CheckQueueSpace(1)) != status.Overloaded {
			t.Error("the queue has space during the writes")
		}
		if virtual.Sleep(time.Second); s.CheckQueueSpace(2*size) != nil {
			t.Error("the queue is not empty after the writes")
		}
	})
}

func TestIntervalSyncMakesAppendsDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{SyncTakes: cloudSync})
		g := createWith(t, openSmall(t, disk), everySecond)
		<-submitAppend(t, g, largeRecord)
		virtual.Sleep(time.Second + cloudSync*3/4)
		<-submitAppend(t, g, 10) // too late for the sync in progress
		virtual.Sleep(cloudSync)
		afterPowerCut(t, disk.Crash(faultfs.CrashOptions{}), 1)
		virtual.Sleep(time.Second + cloudSync)
		afterPowerCut(t, disk.Crash(faultfs.CrashOptions{}), 2)
	})
}

func TestFailedIntervalSyncStopsStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		s := openSmall(t, disk)
		timeAppend(t, createWith(t, s, everySecond))
		disk.SetInjector(failSegmentSyncs)
		if virtual.Sleep(2 * time.Second); status.CodeOf(s.Err()) != status.StoreFailed {
			t.Errorf("Err = %v, want store_failed", s.Err())
		}
	})
}

func TestOverdueIntervalSyncStopsAcknowledgements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, resume := hangingSegment()
		defer resume()
		s := openSmall(t, disk)
		g := createWith(t, s, everySecond)
		timeAppend(t, g)
		virtual.Sleep(time.Second + maxIntervalDelay/2)
		timeAppend(t, g)
		if got := s.CommitPending(); got != maxIntervalDelay/2 {
			t.Errorf("CommitPending = %v, want %v", got, maxIntervalDelay/2)
		}
		virtual.Sleep(maxIntervalDelay / 2)
		late := submitAppend(t, g, 10)
		if synctest.Wait(); len(late) > 0 {
			t.Fatal("an append was acknowledged although the interval sync is overdue")
		}
		resume()
		if err := <-late; err != nil {
			t.Error(err)
		}
	})
}

func TestSealSyncsUnsyncedDataBesideGroupCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, resume := hangingSegment()
		defer resume()
		s := openSmall(t, disk)
		g, other := createWith(t, s, Durability{Weak: true}), createWith(t, s, Durability{})
		<-submitAppend(t, g, largeRecord)
		sealed := make(chan error)
		go func() {
			_, err := g.Seal()
			sealed <- err
		}()
		synctest.Wait()
		small := submitAppend(t, other, 10)
		if synctest.Wait(); len(small) == 0 {
			t.Error("an append to another segment waits for the seal")
		}
		resume()
		if err := <-sealed; err != nil {
			t.Fatal(err)
		}
		afterPowerCut(t, disk.Crash(faultfs.CrashOptions{}), 1)
	})
}

// BenchmarkSyncedAppendBesideOthers reports the 99th percentile of one small writer's latency, on a real disk whose syncs take
// cloudSync longer. Run it for several seconds, so that it covers the interval syncs.
func BenchmarkSyncedAppendBesideOthers(b *testing.B) {
	for _, n := range []neighbors{
		{},
		{200, everySecond, 100, 100 * time.Millisecond},
		{64, Durability{}, 128 << 10, 100 * time.Millisecond},
	} {
		b.Run(fmt.Sprintf("others=%d/bytes=%d/fsync=%v", n.count, n.size, n.durability.Interval), func(b *testing.B) {
			var slow atomic.Bool
			s, err := Open(delayedFS{vfs.Default, &slow}, b.TempDir(), Config{BallastReserve: -1})
			if err != nil {
				b.Fatal(err)
			}
			defer s.Close()
			g := createWith(b, s, Durability{})
			defer n.start(b, s)()
			slow.Store(true)
			var latencies []time.Duration
			for b.Loop() {
				latencies = append(latencies, timeAppend(b, g))
			}
			b.ReportMetric(p99(latencies).Seconds()*1000, "p99-ms")
		})
	}
}

// delayedFS adds cloudSync to each sync of a journal or segment file while slow is set.
type delayedFS struct {
	vfs.FS
	slow *atomic.Bool
}

func (d delayedFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.FS.OpenReadWrite(name, c, opts...)
	if err != nil {
		return nil, err
	}
	return delayedFile{f, d.slow}, nil
}

type delayedFile struct {
	vfs.File
	slow *atomic.Bool
}

func (f delayedFile) SyncData() error {
	if f.slow.Load() {
		<-time.After(cloudSync)
	}
	return f.File.SyncData()
}
