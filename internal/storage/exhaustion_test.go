package storage

import (
	"errors"
	"syscall"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

var fewFiles = Config{JournalFileBytes: 1 << 20, BallastReserve: -1, MinFreeBytes: -1, FileLimit: 16}

// openFew opens a store with a low limit on open files.
func openFew(t *testing.T, disk *faultfs.FS) *Store {
	t.Helper()
	s, err := Open(disk, "d", fewFiles)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// create creates a segment whose range ID equals its segment ID.
func create(t *testing.T, s *Store, id ident.SegmentID) *Segment {
	t.Helper()
	g, err := s.Create(Meta{ID: id, Range: ident.RangeID(id), Epoch: 1})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// A store can write to far more segments than it may have files open, and recovers all of them from the journal
// after a power failure.
func TestStoreSupportsMoreSegmentsThanOpenFiles(t *testing.T) {
	const segments, rounds = 200, 3
	disk := faultfs.New(faultfs.Config{Handles: fewFiles.FileLimit + 8})
	s := openFew(t, disk)
	for id := ident.SegmentID(1); id <= segments; id++ {
		create(t, s, id)
	}
	for range rounds {
		for id := ident.SegmentID(1); id <= segments; id++ {
			g, _ := s.Segment(id)
			appendWait(t, g, stamped(t, g, 1, 10))
		}
	}
	after := disk.Crash(faultfs.CrashOptions{})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	s = openFew(t, after)
	for id := ident.SegmentID(1); id <= segments; id++ {
		g, ok := s.Segment(id)
		if !ok {
			t.Fatalf("segment %v is gone", id)
		}
		if n, err := records(g); n != rounds || err != nil {
			t.Fatalf("segment %v has %d records, %v", id, n, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// When the process has no free descriptors, the store recycles its own. Only if all of those are in use does it
// reject an append that needs another file, with a clear error. Segments whose files are open keep working.
func TestDescriptorExhaustionRejectsOnlyNewOpens(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	s := openFew(t, disk)
	try := func(g *Segment) error {
		return s.submitAndWait(func(done func(error)) error { return g.Append(stamped(t, g, 1, 10), done) })
	}
	first, second, third := create(t, s, 1), create(t, s, 2), create(t, s, 3)
	appendWait(t, first, stamped(t, first, 1, 10))
	disk.NoMoreHandles()
	if err := try(second); err != nil {
		t.Fatalf("an append that needs a file while another one is idle: %v", err)
	}
	if _, err := s.handles.get(second); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if err := try(second); err != nil {
			t.Fatalf("an append whose file is open: %v", err)
		}
		if err := try(third); status.CodeOf(err) != status.LimitReached || !errors.Is(err, syscall.EMFILE) {
			t.Fatalf("an append that needs a file while all are in use: %v", err)
		}
		if _, err := first.SeekTime(0); status.CodeOf(err) != status.LimitReached {
			t.Fatalf("a read that needs a file while all are in use: %v", err)
		}
	}
	s.handles.put(second)
	if err := try(third); err != nil {
		t.Fatalf("once a file is idle: %v", err)
	}
	disk.FreeHandles()
	for g, want := range map[*Segment]int{first: 1, second: 4, third: 1} {
		if n, err := records(g); n != want || err != nil {
			t.Errorf("segment %v has %d records, want %d: %v", g.ID(), n, want, err)
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}
