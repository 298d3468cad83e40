package storage

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/internal/testing/faultfs"
)

// used returns the allocated bytes on disk.
func used(t *testing.T, disk *faultfs.FS) int64 {
	t.Helper()
	usage, err := disk.GetDiskUsage("/")
	if err != nil {
		t.Fatal(err)
	}
	return int64(usage.UsedBytes)
}

// reopen closes a store and opens it again.
func reopen(t *testing.T, disk *faultfs.FS, s *Store, cfg Config) *Store {
	t.Helper()
	if s != nil {
		_ = s.Close() // the final checkpoint may fail on a full disk
	}
	s, err := Open(disk, "d", cfg)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// An unused store takes less than 64 MiB. The journal grows with use, and the ballast grows to cover everything
// that replay might write (D6).
func TestJournalAndBallastGrowWithUse(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	s := reopen(t, disk, nil, Config{})
	if got := used(t, disk); got > 64<<20 {
		t.Errorf("an empty store takes %d bytes", got)
	}
	g := create(t, s, 1)
	for range 40 {
		appendWait(t, g, stamped(t, g, 1, 100<<10)) // small enough to go through the journal
	}
	s.background.Wait()
	if got := len(s.files.listed()); got != 2 {
		t.Errorf("the journal has %d files", got)
	}
	if got, want := s.ballast.held, s.files.capacity()+16<<20; got != want || used(t, disk) < got+s.files.capacity() {
		t.Errorf("the ballast holds %d bytes, want %d", got, want)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// Another program keeps taking all free space while the broker is restarted repeatedly. The store must still
// open, serve reads and accept appends to critical segments.
func TestStoreReopensRepeatedlyOnFullDisk(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	cfg := Config{JournalFileBytes: 1 << 20, BallastReserve: 1 << 20, MinFreeBytes: 1 << 20}
	s := reopen(t, disk, nil, cfg)
	g := create(t, s, 1)
	appendWait(t, g, stamped(t, g, 3, 1000))
	if _, err := s.Create(Meta{ID: 2, Range: 2, Epoch: 1, Critical: true}); err != nil {
		t.Fatal(err)
	}
	for round := range 20 {
		disk.SetCapacity(used(t, disk))
		s = reopen(t, disk, s, cfg)
		g, _ = s.Segment(1)
		if n, err := records(g); n != 3 || err != nil {
			t.Fatalf("start %d: %d records, %v", round, n, err)
		}
		disk.SetCapacity(used(t, disk))
		critical, _ := s.Segment(2)
		appendWait(t, critical, stamped(t, critical, 1, 5000))
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// Copying a data directory yields a ballast file with no space allocated. Open must allocate it again.
func TestCopiedDirectoryReallocatesBallast(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	cfg := Config{JournalFileBytes: 1 << 20, BallastReserve: 1 << 20, MinFreeBytes: 1 << 20}
	s := reopen(t, disk, nil, cfg)
	whole := used(t, disk)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	f, err := disk.Create("d/"+ballastFile, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if got := used(t, disk); got > whole-1<<20 {
		t.Fatalf("the copy takes %d bytes, the original %d", got, whole)
	}
	s = reopen(t, disk, nil, cfg)
	if got := used(t, disk); got < whole {
		t.Errorf("the opened copy takes %d bytes, the original %d", got, whole)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// This is how the ballast is allocated on macOS and Windows.
func TestAllocateByWritingTakesSpace(t *testing.T) {
	disk := faultfs.New(faultfs.Config{Capacity: 1 << 20})
	f, err := disk.Create(ballastFile, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, size := range []int64{64 << 10, 600 << 10, 600 << 10} {
		err := allocateByWriting(f, size)
		if written := disk.TotalCount().BytesWritten; err != nil || used(t, disk) != size || written != size {
			t.Errorf("allocating %d bytes took %d and wrote %d: %v", size, used(t, disk), written, err)
		}
	}
	if err := allocateByWriting(f, 2<<20); !syserr.IsNoSpace(err) {
		t.Errorf("allocating more than the disk holds returned %v", err)
	}
}
