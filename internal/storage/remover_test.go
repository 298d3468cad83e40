package storage

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// failAsBusy makes all operations of one kind fail, as Windows does for files that are open.
func failAsBusy(disk *faultfs.FS, kind faultfs.Kind) {
	disk.SetInjector(func(op faultfs.Op) faultfs.Fault {
		if op.Kind == kind {
			return faultfs.Fault{Err: syscall.EBUSY}
		}
		return faultfs.Fault{}
	})
}

func hasFile(disk *faultfs.FS, part string) bool {
	return slices.ContainsFunc(disk.Files(), func(f faultfs.FileInfo) bool { return strings.Contains(f.Path, part) })
}

func smallJournal() Config { return Config{JournalFileBytes: 256 << 10} }

// deleteBusySegment returns a store whose segment 1 is deleted, and the path of the file that it could not remove.
func deleteBusySegment(t *testing.T) (*faultfs.FS, *Store, string) {
	t.Helper()
	disk := faultfs.New(faultfs.Config{})
	s := reopen(t, disk, nil, smallJournal())
	g := create(t, s, 1)
	appendWait(t, g, stamped(t, g, 3, 100))
	s = reopen(t, disk, s, smallJournal())
	failAsBusy(disk, faultfs.Remove)
	if err := s.Delete(1); err != nil || !hasFile(disk, g.path) {
		t.Fatalf("Delete = %v, and the files are %v", err, disk.Files())
	}
	return disk, s, g.path
}

func TestBusyFileIsRemovedLater(t *testing.T) {
	for restarts := range 3 {
		synctest.Test(t, func(t *testing.T) {
			disk, s, path := deleteBusySegment(t)
			for range restarts {
				s = reopen(t, disk, s, smallJournal())
			}
			defer s.Close()
			virtual.Sleep(time.Minute)
			again := create(t, s, 1)
			appendWait(t, again, stamped(t, again, 2, 100))
			disk.SetInjector(nil)
			virtual.Sleep(2 * removeInterval)
			if hasFile(disk, path) || !hasFile(disk, again.path) {
				t.Errorf("after %d restarts the files are %v, want only segment %s", restarts, disk.Files(), again.path)
			}
		})
	}
}

// The machine stops at each step of marking the file, restarting, and removing the file and its marker.
func TestPendingRemovalSurvivesCrash(t *testing.T) {
	for step, crashed := int64(0), true; crashed && !t.Failed(); step++ {
		synctest.Test(t, func(t *testing.T) {
			disk, s, path := deleteBusySegment(t)
			disk.CrashAt(disk.Changes() + step)
			_ = s.Close()
			disk.SetInjector(nil)
			if s, err := Open(disk, "d", smallJournal()); err == nil {
				_ = s.Close()
			}
			crashed = disk.Frozen()
			for seed := range uint64(6) {
				after := disk.Crash(faultfs.CrashOptions{Seed: seed, Survive: 50})
				s := reopen(t, after, nil, smallJournal())
				if s.Len() != 0 || hasFile(after, path) {
					t.Errorf("crash at step %d: %d segments, and the files are %v", step, s.Len(), after.Files())
				}
				_ = s.Close()
			}
		})
	}
}

func TestDoctorAcceptsPendingRemoval(t *testing.T) {
	disk, s, _ := deleteBusySegment(t)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if report, err := Doctor(disk, "d", false); err != nil || len(report.Findings) > 0 {
		t.Errorf("Doctor = %+v, %v", report.Findings, err)
	}
}

func TestMarkerDoesNotRemoveLiveSegment(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	s := reopen(t, disk, nil, smallJournal())
	g := create(t, s, 1)
	appendWait(t, g, stamped(t, g, 3, 100))
	if _, err := disk.Create(s.path(g.path+markerSuffix), vfs.WriteCategoryUnspecified); err != nil {
		t.Fatal(err)
	}
	defer reopen(t, disk, s, smallJournal()).Close()
	if !hasFile(disk, g.path) || hasFile(disk, markerSuffix) {
		t.Errorf("the files are %v", disk.Files())
	}
}

func TestBusyJournalFileIsRemovedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		s := reopen(t, disk, nil, smallJournal())
		tooSmall := s.files.listed()[0].name
		failAsBusy(disk, faultfs.Remove)
		defer reopen(t, disk, s, Config{JournalFileBytes: 1 << 20}).Close()
		disk.SetInjector(nil)
		virtual.Sleep(2 * removeInterval)
		if hasFile(disk, tooSmall) {
			t.Errorf("%s remains", tooSmall)
		}
	})
}

func TestCheckpointIsRetriedWhileManifestIsBusy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := faultfs.New(faultfs.Config{})
		s := reopen(t, disk, nil, smallJournal())
		defer s.Close()
		g := create(t, s, 1)
		failAsBusy(disk, faultfs.Rename)
		for err := error(nil); err == nil; { // until the journal is full
			err = s.submitAndWait(func(done func(error)) error { return g.Append(stamped(t, g, 1, 10<<10), done) })
		}
		disk.SetInjector(nil)
		virtual.Sleep(time.Second)
		appendWait(t, g, stamped(t, g, 1, 10<<10))
	})
}
