package storage

import (
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/testing/faultfs"
)

// slowFS calls before ahead of each open for writing ("open") and each data sync ("sync"), so that a test can
// block them.
type slowFS struct {
	*faultfs.FS
	before func(what, name string)
}

func (s *slowFS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	s.before("open", name)
	f, err := s.FS.OpenReadWrite(name, c, opts...)
	if err != nil {
		return nil, err
	}
	return slowFile{f, s, name}, nil
}

type slowFile struct {
	vfs.File
	s    *slowFS
	name string
}

func (f slowFile) SyncData() error {
	f.s.before("sync", f.name)
	return f.File.SyncData()
}

// tryAppend appends a record of the given size and returns the result.
func tryAppend(t *testing.T, g *Segment, size int) error {
	t.Helper()
	return g.store.submitAndWait(func(done func(error)) error { return g.Append(stamped(t, g, 1, size), done) })
}

// afterPowerCut opens a crashed disk and checks that segment 1 has want records.
func afterPowerCut(t *testing.T, disk *faultfs.FS, want int) {
	t.Helper()
	s := openTest(t, disk)
	g, ok := s.Segment(1)
	if !ok {
		t.Fatal("the segment is gone")
	}
	if n, err := records(g); n != want || err != nil {
		t.Errorf("%d records after a power cut, %d were acknowledged: %v", n, want, err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// While a segment file is being synced so that it can be closed, a checkpoint must not discard the segment's
// data from the journal.
func TestCheckpointWaitsForRunningSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		goOn := make(chan struct{})
		disk := &slowFS{faultfs.New(faultfs.Config{}), func(what, name string) {
			if what == "sync" && strings.HasSuffix(name, ".seg") && slow.CompareAndSwap(true, false) {
				<-goOn
			}
		}}
		s, err := Open(disk, "d", Config{JournalFileBytes: 64 << 10, BallastReserve: -1, MinFreeBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		g := create(t, s, 1)
		appendWait(t, g, stamped(t, g, 1, 10))
		synctest.Wait() // the second journal file now exists
		slow.Store(true)
		idle := make(chan error, 1)
		go func() { idle <- s.syncIdle() }()
		synctest.Wait()
		s.writer.roundMu.lock()
		err = s.writer.rotate()
		s.writer.roundMu.unlock()
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait() // the checkpoint is now blocked
		after := disk.Crash(faultfs.CrashOptions{})
		close(goOn)
		if err := <-idle; err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if got := s.checkpoints.reached; got == 0 {
			t.Error("checkpoint did not advance after the sync")
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		afterPowerCut(t, after, 1)
	})
}

// After a checkpoint fails, the writer keeps using the journal file that it would have freed. A manifest
// written for another reason must therefore not record that checkpoint.
func TestFailedCheckpointIsNotRecordedInManifest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		goOn := make(chan struct{})
		disk := &slowFS{faultfs.New(faultfs.Config{}), func(what, name string) {
			if what == "open" && strings.Contains(name, "000002.journal") {
				<-goOn
			}
		}}
		s, err := Open(disk, "d", Config{JournalFileBytes: 1 << 20, JournalFiles: 2, BallastReserve: -1, MinFreeBytes: -1})
		if err != nil {
			t.Fatal(err)
		}
		g := create(t, s, 1)
		disk.SetInjector(noManifest)
		acknowledged := 0
		for tryAppend(t, g, 20<<10) == nil {
			acknowledged++
		}
		if err := tryAppend(t, g, 10); err != nil {
			t.Fatalf("append that fits in the journal: %v", err)
		}
		acknowledged++
		disk.SetInjector(nil)
		close(goOn)
		synctest.Wait() // the second journal file is in the manifest
		if len(s.files.free) == 0 {
			t.Error("there is no second journal file")
		}
		after := disk.Crash(faultfs.CrashOptions{})
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		afterPowerCut(t, after, acknowledged)
	})
}

// noManifest makes every manifest write fail, by returning EMFILE when the data directory is opened.
func noManifest(op faultfs.Op) (f faultfs.Fault) {
	if op.Kind == faultfs.Open && op.Path == "d" {
		f.Err = syscall.EMFILE
	}
	return f
}
