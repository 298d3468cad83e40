package storage

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/testing/faultfs"
)

// A repaired segment can be damaged again. Each repair preserves its own copy of the damaged file.
func TestRepairPreservesEachDamagedFile(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	s := openTest(t, disk)
	g := create(t, s, 1)
	var at []int64
	more := func() {
		for range 10 {
			at = append(at, g.Info().Bytes)
			appendWait(t, g, stamped(t, g, 3, 100))
		}
	}
	more()
	crashed := disk.Crash(faultfs.CrashOptions{Survive: 100})
	closeTest(t, s)
	disk = crashed
	if err := disk.MarkBadSector(sealedFile, at[5]); err != nil { // the journal still has this data
		t.Fatal(err)
	}
	var damaged []string
	repair := func() {
		t.Helper()
		damaged = append(damaged, readable(t, disk, sealedFile))
		if report, err := Doctor(disk, "d", true); err != nil {
			t.Fatalf("%+v, %v", report, err)
		}
	}
	repair()
	s = openTest(t, disk)
	g, _ = s.Segment(1)
	more()
	closeTest(t, s)
	if err := errors.Join(disk.FlipBit(sealedFile, at[12]+100, 3), disk.FlipBit(sealedFile, at[12]+101, 3)); err != nil {
		t.Fatal(err)
	}
	repair()
	for i, name := range []string{"", ".2"} {
		kept := strings.Replace(sealedFile, segmentDir, damagedDir, 1) + name
		if got := readable(t, disk, kept); got != damaged[i] {
			t.Errorf("%s has %d bytes that can be read, and the damaged file had %d", kept, len(got), len(damaged[i]))
		}
	}
	if names, err := disk.List("d/" + damagedDir); len(names) != 2 || err != nil {
		t.Errorf("quarantined files = %v, %v, want 2", names, err)
	}
}

// readable returns the content of a file up to its first bad sector.
func readable(t *testing.T, disk *faultfs.FS, name string) string {
	t.Helper()
	f, err := disk.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	b, _ := io.ReadAll(f)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// The journal has a segment's seal, but the footer's block is unreadable. The doctor reports this, and a repair
// writes the footer to a new file.
func TestRepairWritesFooterOverUnreadableSector(t *testing.T) {
	disk := faultfs.New(faultfs.Config{})
	s := openTest(t, disk)
	g := create(t, s, 1)
	// Append until the footer will cross into a block that holds no records.
	written := 0
	for end := int64(1); (end-1)/blockSize == (end+footerSize-1)/blockSize; end = g.Info().Bytes {
		appendWait(t, g, stamped(t, g, 1, 10))
		written++
	}
	at := g.Info().Bytes + footerSize - 1
	closeTest(t, s)
	s = openTest(t, disk)
	g, _ = s.Segment(1)
	if _, err := g.Seal(); err != nil {
		t.Fatal(err)
	}
	crashed := disk.Crash(faultfs.CrashOptions{Survive: 100})
	closeTest(t, s)
	disk = crashed
	if err := disk.MarkBadSector(sealedFile, at); err != nil {
		t.Fatal(err)
	}
	for _, repair := range []bool{false, true} {
		report, err := Doctor(disk, "d", repair)
		if err != nil || len(report.Findings) != 1 {
			t.Fatalf("repair %v: %+v, %v", repair, report.Findings, err)
		}
		if f := report.Findings[0]; "d/"+f.File != sealedFile || !f.Damage || f.Lost != 0 || f.Repaired != repair {
			t.Errorf("repair %v: %+v", repair, f)
		}
	}
	if report, err := Doctor(disk, "d", false); err != nil || !report.Sound() {
		t.Errorf("after the repair: %+v, %v", report.Findings, err)
	}
	s = openTest(t, disk)
	g, _ = s.Segment(1)
	if n, err := records(g); n != written || err != nil || !g.Info().Sealed {
		t.Errorf("%d records of %d, sealed is %v, %v", n, written, g.Info().Sealed, err)
	}
	closeTest(t, s)
}

func closeTest(t *testing.T, s *Store) {
	t.Helper()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// A repair replaces a file when it has to write to an unreadable block. It must close the file first, because
// some systems cannot replace an open file.
func TestRepairClosesFileBeforeReplacingIt(t *testing.T) {
	const openFile = "d/segments/0000000000000002-2.seg"
	for _, c := range []struct {
		name, file          string
		flipped, unreadable int64
	}{
		{"a header is written again", sealedFile, 20, 3000},
		{"a batch is written again", sealedFile, 300, 3000},
		{"the rest behind the end is given up", openFile, -1, 20 << 10},
	} {
		disk := faultfs.New(faultfs.Config{})
		filled(t, disk)
		f, err := disk.OpenReadWrite(openFile, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.WriteAt(make([]byte, 1), 32<<10)
		if err := errors.Join(err, f.Sync(), f.Close(), disk.MarkBadSector(c.file, c.unreadable)); err != nil {
			t.Fatal(err)
		}
		if c.flipped >= 0 {
			if err := disk.FlipBit(c.file, c.flipped, 3); err != nil {
				t.Fatal(err)
			}
		}
		report, err := Doctor(&keepsOpen{FS: disk, open: map[string]int{}}, "d", true)
		if err != nil || report.Sound() {
			t.Errorf("%s: %+v, %v", c.name, report.Findings, err)
		}
		if report, err := Doctor(disk, "d", false); err != nil || !report.Sound() {
			t.Errorf("%s: after the repair: %+v, %v", c.name, report.Findings, err)
		}
	}
}

// keepsOpen is a file system that, like Windows, cannot rename or remove open files.
type keepsOpen struct {
	vfs.FS
	mu   sync.Mutex
	open map[string]int
}

func (k *keepsOpen) opened(name string, f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	k.open[name]++
	return &keptOpen{f, k, name}, nil
}

func (k *keepsOpen) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := k.FS.Open(name, opts...)
	return k.opened(name, f, err)
}

func (k *keepsOpen) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := k.FS.OpenReadWrite(name, c, opts...)
	return k.opened(name, f, err)
}

func (k *keepsOpen) closed(names ...string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range names {
		if k.open[name] > 0 {
			return fmt.Errorf("%s is open: %w", name, syscall.EACCES)
		}
	}
	return nil
}

func (k *keepsOpen) Rename(from, to string) error {
	if err := k.closed(from, to); err != nil {
		return err
	}
	return k.FS.Rename(from, to)
}

func (k *keepsOpen) Remove(name string) error {
	if err := k.closed(name); err != nil {
		return err
	}
	return k.FS.Remove(name)
}

type keptOpen struct {
	vfs.File
	k    *keepsOpen
	name string
}

func (f *keptOpen) Close() error {
	f.k.mu.Lock()
	f.k.open[f.name]--
	f.k.mu.Unlock()
	return f.File.Close()
}
