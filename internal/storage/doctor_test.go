package storage

import (
	"context"
	"errors"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/status"
)

// filled creates and closes a store with a sealed segment 1 and an open segment 2. It returns the file position
// of each batch in segment 1.
func filled(t *testing.T, fs *faultfs.FS) []int64 {
	t.Helper()
	s := openTest(t, fs)
	var at []int64
	for id := ident.SegmentID(1); id <= 2; id++ {
		g, err := s.Create(Meta{ID: id, Range: ident.RangeID(id), Epoch: 1})
		if err != nil {
			t.Fatal(err)
		}
		for range 20 {
			if id == 1 {
				at = append(at, g.Info().Bytes)
			}
			appendWait(t, g, stamped(t, g, 3, 100))
		}
		if id == 1 {
			if _, err := g.Seal(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return at
}

func openTest(t *testing.T, fs *faultfs.FS) *Store {
	t.Helper()
	s, err := Open(fs, "d", Config{JournalFileBytes: 64 << 10, BallastReserve: -1, MinFreeBytes: -1, VerifyBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func appendWait(t *testing.T, g *Segment, b []byte) {
	t.Helper()
	ch := make(chan error, 1)
	if err := g.Append(b, func(err error) { ch <- err }); err != nil {
		t.Fatal(err)
	}
	if err := <-ch; err != nil {
		t.Fatal(err)
	}
}

// records reads a whole segment and returns the number of records.
func records(g *Segment) (int, error) {
	n := 0
	for at := g.Info().Base; ; {
		batches, err := g.Read(at, Limit{Bytes: 1, Records: 1})
		if err != nil || len(batches.List) == 0 {
			return n, err
		}
		h, err := batch.ParseHeader(batches.List[0])
		if err != nil {
			return n, err
		}
		n += int(h.Count)
		at = h.End()
	}
}

const sealedFile = "d/segments/0000000000000001-1.seg"

// Reads, scrubs and the doctor all report corruption in a sealed segment with its file and position. A repair
// keeps the valid prefix and counts the lost records.
func TestCorruptSegmentIsDetectedAndTruncated(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	at := filled(t, fs)
	if err := errors.Join(fs.FlipBit(sealedFile, at[12]+100, 3), fs.FlipBit(sealedFile, at[12]+101, 3)); err != nil {
		t.Fatal(err)
	}
	named := func(who string, err error) {
		t.Helper()
		var c *CorruptError
		if !errors.As(err, &c) || "d/"+c.File != sealedFile || c.Offset != at[12] {
			t.Errorf("%s: %v, want damage at byte %d of %s", who, err, at[12], sealedFile)
		}
	}
	s := openTest(t, fs)
	g, _ := s.Segment(1)
	n, err := records(g)
	named("a reader", err)
	if n != 36 {
		t.Errorf("a reader got %d records before the damage, want 36", n)
	}
	whole, err := g.Read(0, Limit{Bytes: 1 << 20, Records: 1 << 20})
	if len(whole.List) != 12 || err != nil {
		t.Errorf("bulk read returned %d batches before the damage, want 12: %v", len(whole.List), err)
	}
	whole.Release()
	var found error
	if err := s.Scrub(context.Background(), 0, func(err error) { found = errors.Join(found, err) }); err != nil {
		t.Fatal(err)
	}
	named("a scrub", found)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	report, err := Doctor(fs, "d", false)
	if err != nil || report.Sound() || len(report.Findings) != 1 {
		t.Fatalf("doctor: %+v, %v", report, err)
	}
	f := report.Findings[0]
	if "d/"+f.File != sealedFile || f.Offset != at[12] || f.Lost != 24 || f.Repaired {
		t.Errorf("doctor: %+v", f)
	}
	if report, err = Doctor(fs, "d", true); err != nil || len(report.Findings) != 1 || !report.Findings[0].Repaired {
		t.Fatalf("repair: %+v, %v", report, err)
	}
	if report, err = Doctor(fs, "d", false); err != nil || !report.Sound() {
		t.Fatalf("doctor after the repair: %+v, %v", report, err)
	}
	s = openTest(t, fs)
	g, _ = s.Segment(1)
	if n, err = records(g); n != 36 || err != nil {
		t.Errorf("after the repair: %d records, %v", n, err)
	}
	if info := g.Info(); info.Lost != 24 || info.End() != 60 || !info.Sealed {
		t.Errorf("after the repair: %+v", info)
	}
	g, _ = s.Segment(2)
	if n, err = records(g); n != 60 || err != nil {
		t.Errorf("the other segment: %d records, %v", n, err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// Open verifies the segments that fit in VerifyBytes, and fails with the file and position of any corruption.
func TestOpenFailsOnCorruption(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	at := filled(t, fs)
	if err := errors.Join(fs.FlipBit(sealedFile, at[12]+100, 3), fs.FlipBit(sealedFile, at[12]+101, 3)); err != nil {
		t.Fatal(err)
	}
	_, err := Open(fs, "d", Config{JournalFileBytes: 64 << 10, BallastReserve: -1})
	var c *CorruptError
	if !errors.As(err, &c) || "d/"+c.File != sealedFile || c.Offset != at[12] {
		t.Errorf("open: %v, want damage at byte %d of %s", err, at[12], sealedFile)
	}
}

// The doctor checks the state after journal replay, but writes nothing unless asked to repair.
func TestDoctorDryRunSeesReplayedState(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	s := openTest(t, fs)
	g, err := s.Create(Meta{ID: 1, Range: 1, Epoch: 1})
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		appendWait(t, g, stamped(t, g, 3, 100))
	}
	crashed := fs.Crash(faultfs.CrashOptions{})
	before := content(t, crashed)
	report, err := Doctor(crashed, "d", false)
	if err != nil || !report.Sound() || report.Records != 15 || report.Rounds == 0 {
		t.Errorf("doctor: %+v, %v", report, err)
	}
	if content(t, crashed) != before {
		t.Error("Doctor modified the directory without repair")
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// content returns the paths and contents of all files as one string.
func content(t *testing.T, fs *faultfs.FS) string {
	t.Helper()
	var b strings.Builder
	for _, info := range fs.Files() {
		f, err := fs.Open(info.Path)
		if err != nil {
			t.Fatal(err)
		}
		all, err := io.ReadAll(f)
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		b.WriteString(info.Path + "\x00" + string(all) + "\x00")
	}
	return b.String()
}

func TestMissingFileIsCorruption(t *testing.T) {
	for _, lost := range []string{sealedFile, "d/MANIFEST", "d/STORE", "d/journal/000001.journal"} {
		fs := faultfs.New(faultfs.Config{})
		filled(t, fs)
		if err := fs.Remove(lost); err != nil {
			t.Fatal(err)
		}
		_, err := Open(fs, "d", Config{JournalFileBytes: 64 << 10})
		var c *CorruptError
		if !errors.As(err, &c) || "d/"+c.File != lost {
			t.Errorf("open without %s: %v", lost, err)
		}
		report, err := Doctor(fs, "d", false)
		if err != nil || report.Sound() || "d/"+report.Findings[0].File != lost {
			t.Errorf("doctor without %s: %+v, %v", lost, report, err)
		}
	}
}

// readOnly is a file system on which locking, creating and opening for writing fail with EROFS.
type readOnly struct{ vfs.FS }

func (readOnly) Lock(string) (io.Closer, error) { return nil, syscall.EROFS }

func (readOnly) Create(string, vfs.DiskWriteCategory) (vfs.File, error) { return nil, syscall.EROFS }

func (readOnly) OpenReadWrite(string, vfs.DiskWriteCategory, ...vfs.OpenOption) (vfs.File, error) {
	return nil, syscall.EROFS
}

func TestDoctorChecksReadOnlyDirectory(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	filled(t, fs)
	report, err := Doctor(readOnly{fs}, "d", false)
	if err != nil || !report.Sound() || report.Records != 120 || len(report.Findings) != 1 || report.Findings[0].File != lockFile {
		t.Errorf("doctor: %+v, %v", report, err)
	}
	if _, err := Doctor(readOnly{fs}, "d", true); status.CodeOf(err) != status.DataReadOnly {
		t.Errorf("repair: %v, want %s", err, status.DataReadOnly)
	}
}

// A repair restores data in an unreadable sector from the journal.
func TestRepairReplaysOverUnreadableSectors(t *testing.T) {
	fs := faultfs.New(faultfs.Config{})
	cfg := Config{JournalFileBytes: 1 << 20, BallastReserve: -1, MinFreeBytes: -1}
	s := reopen(t, fs, nil, cfg)
	g := create(t, s, 1)
	for range 20 {
		appendWait(t, g, stamped(t, g, 3, 100))
	}
	crashed := fs.Crash(faultfs.CrashOptions{Survive: 100})
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if err := crashed.MarkBadSector(sealedFile, 3000); err != nil {
		t.Fatal(err)
	}
	if _, err := Open(crashed, "d", cfg); status.CodeOf(err) != status.DataCorrupt {
		t.Errorf("Open = %v, want %s", err, status.DataCorrupt)
	}
	if report, err := Doctor(crashed, "d", true); err != nil {
		t.Fatalf("repair failed with %v: %+v", err, report)
	}
	s = reopen(t, crashed, nil, cfg)
	g, _ = s.Segment(1)
	if n, err := records(g); n != 60 || err != nil {
		t.Errorf("%d records, %v", n, err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
}

// An unreadable sector loses only the records from that sector to the end of its segment. The repair recovers
// everything else.
func TestRepairToleratesUnreadableSectors(t *testing.T) {
	const openFile, journal = "d/segments/0000000000000002-2.seg", "d/journal/000001.journal"
	for _, c := range []struct {
		name, file string
		at         int64
		kept       [2]int // records left in the sealed and the open segment; -1 means some
	}{
		{"in a sealed segment", sealedFile, 5000, [2]int{-1, 60}},
		{"in an open segment", openFile, 5000, [2]int{60, -1}},
		{"in a header", sealedFile, 0, [2]int{0, 60}},
		{"in the journal", journal, 9000, [2]int{60, 60}},
	} {
		fs := faultfs.New(faultfs.Config{})
		filled(t, fs)
		if err := errors.Join(fs.MarkBadSector(c.file, c.at), fs.MarkBadSector(c.file, c.at+1024)); err != nil {
			t.Fatal(err)
		}
		if report, err := Doctor(fs, "d", false); err != nil || report.Sound() {
			t.Errorf("%s: the doctor finds %+v, %v", c.name, report.Findings, err)
		}
		report, err := Doctor(fs, "d", true)
		if err != nil {
			t.Errorf("%s: repair failed: %v", c.name, err)
			continue
		}
		for _, f := range report.Findings {
			if f.Damage && !f.Repaired {
				t.Errorf("%s: not repaired: %+v", c.name, f)
			}
		}
		s := openTest(t, fs)
		for i, want := range c.kept {
			g, _ := s.Segment(ident.SegmentID(i + 1))
			n, err := records(g)
			if err != nil || want >= 0 && n != want || want < 0 && (n == 0 || n == 60 || uint64(n)+g.Lost() != 60) {
				t.Errorf("%s: segment %d has %d records and lost %d, %v", c.name, i+1, n, g.Lost(), err)
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		if report, err := Doctor(fs, "d", false); err != nil || !report.Sound() {
			t.Errorf("%s: after the repair: %+v, %v", c.name, report.Findings, err)
		}
	}
}
