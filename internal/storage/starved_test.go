package storage

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// starve makes all checkpoints fail and fills the journal until at most left bytes remain.
func starve(t *testing.T, disk *faultfs.FS, s *Store, g *Segment, left int64) {
	t.Helper()
	disk.SetInjector(noManifest)
	unused := func() int64 {
		s.writer.roundMu.lock()
		defer s.writer.roundMu.unlock()
		return s.writer.cur.size - s.writer.pos
	}
	for room := unused(); room > left; room = unused() {
		size := 10
		if room > 64<<10 {
			size = 20 << 10
		}
		if err := tryAppend(t, g, size); err != nil {
			t.Fatalf("%d bytes of the journal are left: %v", room, err)
		}
	}
}

// relieve lets checkpoints succeed again and waits for the retry.
func relieve(disk *faultfs.FS) {
	disk.SetInjector(nil)
	<-time.After(2 * spaceInterval)
	synctest.Wait()
}

// While checkpoints fail, the remaining journal space is kept for critical segments and deletions. Those that
// do not fit are rejected, and the store keeps running.
func TestFullJournalRejectsOpsThatDoNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		s, err := Open(disk, "d", Config{JournalFileBytes: 4 << 20, JournalFiles: 1, BallastReserve: -1, MinFreeBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		g := create(t, s, 1)
		critical, err := s.Create(Meta{ID: 2, Range: 2, Epoch: 1, Critical: true})
		if err != nil {
			t.Fatal(err)
		}
		const more = 2000
		var ids []ident.SegmentID
		for id := ident.SegmentID(10); len(ids) < more; id++ {
			create(t, s, id)
			ids = append(ids, id)
		}
		starve(t, disk, s, g, 24<<10)
		if err := tryAppend(t, critical, 100<<10); status.CodeOf(err) != status.DiskFull {
			t.Errorf("a command that does not fit: %v, want %s", err, status.DiskFull)
		}
		if err := tryAppend(t, critical, 10); err != nil {
			t.Errorf("a command that fits: %v", err)
		}
		// Hold the lock so that all deletions go into one round.
		s.writer.roundMu.lock()
		deleted := make(chan error, 1)
		go func() { deleted <- s.Delete(ids...) }()
		synctest.Wait()
		s.writer.roundMu.unlock()
		if err := <-deleted; !errors.Is(err, errStarved) {
			t.Errorf("more deletions than fit: %v, want %v", err, errStarved)
		}
		if left := len(s.Segments()) - 2; left == 0 || left == more {
			t.Errorf("%d of %d segments remain, want only the deletions that fit to be applied", left, more)
		}
		if err := s.Err(); err != nil {
			t.Fatalf("the store has stopped: %v", err)
		}
		relieve(disk)
		if err := s.Delete(ids...); err != nil || len(s.Segments()) != 2 {
			t.Errorf("once there are files again: %d segments, %v", len(s.Segments()), err)
		}
		if err := tryAppend(t, critical, 100<<10); err != nil {
			t.Errorf("once there are files again: %v", err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// Marks are deferred while the journal is full.
func TestFullJournalDefersMarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		s, err := Open(disk, "d", Config{JournalFileBytes: 1 << 20, JournalFiles: 1, BallastReserve: -1, MinFreeBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		g := create(t, s, 1)
		weak, err := s.Create(Meta{ID: 2, Range: 2, Epoch: 1, Durability: Durability{Weak: true, Interval: time.Minute}})
		if err != nil {
			t.Fatal(err)
		}
		appendWait(t, weak, stamped(t, weak, 1, 10))
		starve(t, disk, s, g, 3*blockSize)
		virtual.Sleep(2 * time.Minute)
		if err := s.Err(); err != nil {
			t.Fatalf("the store has stopped: %v", err)
		}
		relieve(disk)
		appendWait(t, g, stamped(t, g, 1, 10))
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	})
}

// A closing store stops waiting for a slow checkpoint. It must not write to the journal file that this
// checkpoint will free, because recovery would not replay those records.
func TestClosingStoreAvoidsJournalFileBeingFreed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		goOn := make(chan struct{})
		disk := &slowFS{faultfs.New(faultfs.Config{}), func(what, name string) {
			if what == "sync" && strings.HasSuffix(name, ".seg") && slow.CompareAndSwap(true, false) {
				<-goOn
			}
		}}
		s, err := Open(disk, "d", Config{JournalFileBytes: 1 << 20, JournalFiles: 1, BallastReserve: -1, MinFreeBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		g := create(t, s, 1)
		critical, err := s.Create(Meta{ID: 2, Range: 2, Epoch: 1, Critical: true})
		if err != nil {
			t.Fatal(err)
		}
		for range 30 {
			appendWait(t, g, stamped(t, g, 1, 30<<10))
		}
		slow.Store(true)
		s.writer.roundMu.lock() // so that both appends go into one round
		outcomes, closed := make(chan error, 2), make(chan error, 1)
		for g, size := range map[*Segment]int{g: 100 << 10, critical: 10} {
			if err := g.Append(stamped(t, g, 1, size), func(err error) { outcomes <- err }); err != nil {
				t.Fatal(err)
			}
		}
		go func() { closed <- s.Close() }()
		synctest.Wait()
		s.writer.roundMu.unlock()
		for range 2 {
			if err := <-outcomes; status.CodeOf(err) != status.DiskFull {
				t.Errorf("an append while the store closes: %v, want %s", err, status.DiskFull)
			}
		}
		close(goOn)
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
	})
}
