package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

const testMinFree = 1 << 20

// withReserve runs a test on a store whose reserve is testMinFree.
func withReserve(t *testing.T, capacity int64, test func(*testing.T, *faultfs.FS, *Store)) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{Capacity: capacity})
		s := reopen(t, disk, nil, Config{JournalFileBytes: 64 << 10, JournalFiles: 2, MinFreeBytes: testMinFree, BallastReserve: 128 << 10})
		s.ReserveCopySpace(func(*Info) bool { return false })
		test(t, disk, s)
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}

// appendUntilFull appends with a priority until the store rejects a batch, and returns the bytes that it accepted.
func appendUntilFull(t *testing.T, g *Segment, p batch.Priority) (bytes int) {
	t.Helper()
	for {
		b := stamped(t, g, 1, 8<<10)
		err := g.store.submitAndWait(func(done func(error)) error { return g.AppendWithPriority(b, p, done) })
		if status.CodeOf(err) == status.DiskFull {
			return bytes
		}
		if err != nil {
			t.Fatal(err)
		}
		bytes += len(b)
	}
}

// No time passes here, so the store cannot rely on its periodic measurement.
func TestEachPriorityLeavesSpaceForHigherOnes(t *testing.T) {
	withReserve(t, 4<<20, func(t *testing.T, _ *faultfs.FS, s *Store) {
		g := create(t, s, 1)
		for p, least := range []int{1 << 20, testMinFree / 3, testMinFree / 5, testMinFree / 32, 1} {
			if got := appendUntilFull(t, g, batch.Priority(p)); got < least {
				t.Errorf("priority %d got %d bytes, want at least %d", p, got, least)
			}
		}
	})
}

func TestReserveSurvivesAnotherProgramButSparesBallast(t *testing.T) {
	withReserve(t, 4<<20, func(t *testing.T, disk *faultfs.FS, s *Store) {
		g := create(t, s, 1)
		critical, err := s.Create(Meta{ID: 2, Epoch: 1, Critical: true})
		if err != nil {
			t.Fatal(err)
		}
		disk.SetCapacity(used(t, disk))
		ballast := s.ballast.held
		if got := appendUntilFull(t, g, batch.Ordinary); got > 0 {
			t.Errorf("ordinary appends got %d bytes", got)
		}
		if got := appendUntilFull(t, g, batch.Essential); got < testMinFree/3 || s.ballast.held != ballast {
			t.Errorf("the reserve had %d bytes, and left %d of the ballast's %d", got, s.ballast.held, ballast)
		}
		appendWait(t, critical, stamped(t, critical, 1, 100<<10))

		if err := s.Delete(g.ID()); err != nil {
			t.Fatal(err)
		}
		disk.SetCapacity(used(t, disk))
		<-time.After(spaceInterval)
		if got := s.Reserve(); got < testMinFree/4 {
			t.Errorf("the reserve regained %d bytes from the deleted segment", got)
		}
	})
}

func TestReserveFollowsLargestCompactedSegment(t *testing.T) {
	withReserve(t, 16<<20, func(t *testing.T, disk *faultfs.FS, s *Store) {
		const size = 2 << 20
		large, copies := create(t, s, 1), create(t, s, 2)
		appendWait(t, large, stamped(t, large, 4, size/4))
		compacted := func(*Info) bool { return true }
		s.ReserveCopySpace(compacted)
		disk.SetCapacity(used(t, disk))
		if got := appendUntilFull(t, copies, batch.Compacting); got < size {
			t.Errorf("a copy of %d bytes got %d", size, got)
		}
		disk.SetCapacity(16 << 20)
		if err := s.Delete(large.ID(), copies.ID()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // a deleted file keeps its space while background work has it open
		if s.ReserveCopySpace(compacted); used(t, disk) > testMinFree {
			t.Errorf("an empty store keeps %d bytes", used(t, disk))
		}
	})
}
