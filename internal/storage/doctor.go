package storage

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/status"
)

// Report is the result of checking a data directory with [Doctor].
type Report struct {
	Store    string
	Segments int
	Records  uint64
	Bytes    int64
	// Rounds is the number of group commits that the next startup will replay from the journal.
	Rounds int
	// Written is the sequence number of the next journal write; see [Store.Written]. Of two copies of a
	// directory, the one with the higher value is newer.
	Written  uint64
	Findings []Finding
}

// Sound reports whether the directory is free of damage. The report may still contain informational findings.
func (r *Report) Sound() bool {
	return !slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.Damage })
}

// Finding is one problem or note in a [Report].
type Finding struct {
	// File is the path relative to the data directory, and Offset is the byte position in that file.
	File   string
	Offset int64
	What   string
	// Damage is set if durable data has been corrupted. Otherwise the finding is informational and nothing is
	// lost.
	Damage bool
	// Lost is the number of unrecoverable records, if Damage is set.
	Lost uint64
	// Repaired is set if the problem has been fixed. Otherwise Remedy tells the operator what to do.
	Repaired bool
	Remedy   string
}

// damagedDir is the directory in which a repair preserves the original damaged files.
const damagedDir = "damaged"

// Doctor checks a data directory that is not in use by a broker, and reports the location and severity of each
// problem.
//
// If repair is set, it also fixes what it can. A single flipped bit is corrected. A segment with worse damage
// is truncated at the damage, readers are told that the following records are lost, and the original file is
// kept in damaged/.
//
// An error means that the directory could not be examined.
func Doctor(under vfs.FS, dir string, repair bool) (Report, error) {
	fsys := &dataFS{FS: under}
	if _, err := fsys.Stat(dir); err != nil {
		return Report{}, openError(dir, err)
	}
	cfg, err := Config{BallastReserve: -1}.withDefaults()
	if err != nil {
		return Report{}, err
	}
	d := &doctor{
		repair: repair,
		s: &Store{
			fs: fsys, dir: dir, cfg: cfg, space: &spaceMonitor{min: -1}, ballast: newBallast(fsys, "", -1, -1),
		},
	}
	d.s.remover = newRemover(d.s)
	d.s.files = newJournalFiles(fsys, dir, &cfg, d.s.remover)
	if _, remains := d.s.findStoreData(); !remains {
		if _, err := fsys.Stat(d.s.path(storeFile)); errors.Is(err, os.ErrNotExist) {
			return Report{}, status.New(status.InvalidArgument, "%s is not a data directory: it contains no store files", dir)
		}
	}
	lock, err := lockDir(fsys, dir)
	if status.CodeOf(err) == status.DataReadOnly && !repair {
		d.report.Findings = append(d.report.Findings, Finding{
			File: lockFile, What: "the directory is read-only and cannot be locked, so a broker could change it during the check",
			Remedy: "stop any broker that uses the directory first: writes in progress look like damage",
		})
		err := d.run()
		return d.report, err
	}
	if err != nil {
		return Report{}, err
	}
	err = d.run()
	if cerr := lock.Close(); err == nil {
		err = cerr
	}
	return d.report, err
}

type doctor struct {
	s      *Store
	r      *recoverer
	repair bool
	report Report
}

func (d *doctor) run() error {
	for _, name := range []string{storeFile, manifestFile} {
		if mended, err := d.repairFile(name); err != nil || mended && !d.repair {
			return err // no other file can be checked without the store ID and the manifest
		}
	}
	id, err := readStoreID(d.s.fs, d.s.dir)
	if errors.Is(err, os.ErrNotExist) {
		return d.noteCorruption(corrupt(storeFile, 0, "the file is missing"), "restore the file from a backup of the directory")
	}
	if err != nil {
		return d.noteCorruption(err, "restore the file from a backup of the directory")
	}
	d.s.id = id
	d.report.Store = id.String()
	if d.repair {
		if err := d.s.makeDirs(); err != nil {
			return err
		}
	}
	names, err := d.s.journalNames()
	for again := true; again && err == nil; {
		d.r = &recoverer{s: d.s, dry: !d.repair, tolerant: true}
		if d.repair {
			d.r.makeWritable = d.makeWritable
		}
		if err = d.r.load(names); err == nil {
			var filled int
			filled, err = d.repairRounds()
			again = filled > 0 && d.repair
			if filled == len(d.r.holes) {
				d.r.holes = nil
			}
		}
	}
	if err != nil {
		return d.noteCorruption(err, "restore the file from a backup of the directory")
	}
	defer d.r.close()
	for _, hole := range d.r.holes {
		d.add(hole, "run doctor with --repair: the other journal commits are kept")
	}
	d.adoptOrphans()
	if err := d.r.replay(); err != nil {
		return d.noteCorruption(err, "restore the file from a backup of the directory")
	}
	d.report.Rounds, d.report.Written = len(d.r.rounds), d.r.manifest.seq
	if n := len(d.r.rounds); n > 0 {
		d.report.Written = d.r.rounds[n-1].seq + 1
	}
	d.markCriticalIncomplete()
	order := d.r.inOrder()
	slices.SortStableFunc(order, func(a, b *recoveredSegment) int { // critical segments first: they may rule out a repair
		switch {
		case a.meta.Critical == b.meta.Critical:
			return 0
		case a.meta.Critical:
			return -1
		}
		return 1
	})
	for _, g := range order {
		if err := d.examine(g); err != nil {
			return err
		}
	}
	d.reportOrphans()
	if d.repair {
		return d.finish(names)
	}
	return nil
}

// markCriticalIncomplete marks every open critical segment, such as the catalog's Raft log, as having lost
// records if part of the journal is unreadable. The missing group commits may have written to it. The node then
// does not rejoin its cluster as if it still remembered all of its votes and promises.
func (d *doctor) markCriticalIncomplete() {
	for _, g := range d.r.segs {
		if len(d.r.holes) > 0 && g.meta.Critical && !g.sealed {
			g.lost = max(g.lost, 1)
		}
	}
}

// noteCorruption adds a finding and returns nil if err is a CorruptError. It returns any other error unchanged.
func (d *doctor) noteCorruption(err error, remedy string) error {
	var c *CorruptError
	if !errors.As(err, &c) {
		return err
	}
	d.add(c, remedy)
	return nil
}

func (d *doctor) add(c *CorruptError, remedy string) *Finding {
	d.report.Findings = append(d.report.Findings, Finding{
		File: c.File, Offset: c.Offset, What: c.What, Damage: true, Remedy: remedy,
	})
	return &d.report.Findings[len(d.report.Findings)-1]
}

// maxBitRepairs limits the bit flips corrected in one segment, because each correction rereads the segment.
const maxBitRepairs = 16

// examine verifies one segment and, in repair mode, repairs it.
func (d *doctor) examine(g *recoveredSegment) error {
	d.report.Segments++
	if err := errors.Join(d.repairHeader(g), d.repairFooter(g)); err != nil {
		return err
	}
	good, err := d.verify(g)
	for n := 0; err != nil && n < maxBitRepairs; n++ {
		mended, merr := d.repairBatch(g, good, err)
		if merr != nil {
			return merr
		}
		if !mended {
			break
		}
		good, err = d.verify(g)
	}
	d.report.Records += good.tail.UserBefore - g.meta.UserBefore
	d.report.Bytes += good.length
	if err == nil {
		return errors.Join(d.checkTail(g), d.checkIndex(g))
	}
	var c *CorruptError
	if !errors.As(err, &c) {
		return err
	}
	f := d.add(c, "run doctor with --repair: the segment is truncated here, and readers are notified of the lost records")
	f.Lost = uint64(g.tip.tail.Base-good.tail.Base) + g.lost
	if otherwise := beyondRepair(g); otherwise != "" {
		f.Remedy, d.repair = otherwise, false // do not repair the remaining segments either
	}
	if !d.repair {
		return nil
	}
	if err := d.truncateDamaged(g, good, f.Lost); err != nil {
		return err
	}
	f.Repaired, f.Remedy = true, "the damaged file is kept in "+damagedDir
	return nil
}

// verify checks a segment's header, batches and footer as they would be after journal replay. It returns the
// position after the last valid batch.
func (d *doctor) verify(g *recoveredSegment) (tip, error) {
	start := g.meta.startTip()
	if g.tip.length == headerSize && !g.sealed {
		return start, nil
	}
	f, err := d.s.fs.Open(d.s.path(g.path))
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return start, fmt.Errorf("open %s: %w", g.path, err)
	}
	if err != nil && len(g.patches) == 0 {
		return start, corrupt(g.path, 0, "the file is missing")
	}
	read := func(int64, int64) ([]byte, error) { return nil, nil }
	if f != nil {
		defer f.Close()
		read = newPieceReader(f)
	}
	laid := g.overlay(read)
	header, err := laid(0, headerSize)
	if string(header) != string(encodeHeader(d.s.id, g.instance, &g.meta)) && !g.fresh {
		return start, corrupt(g.path, 0, "the segment header does not match the manifest (%v)", err)
	}
	good, err := verify(g.path, &g.meta, g.tip, laid)
	if err != nil || !g.sealed || g.touched {
		return good, err
	}
	footer := encodeFooter(d.s.id, g.instance, g.meta.ID, &g.tip, g.lost)
	got, _ := laid(g.tip.length, footerSize)
	if string(got) != string(footer) {
		return good, corrupt(g.path, g.tip.length, "the footer does not match the sealed segment")
	}
	return good, nil
}

// overlay returns a reader that shows a segment file as if the writes recorded during a dry run had been made.
func (g *recoveredSegment) overlay(read pieceReader) pieceReader {
	return func(pos, n int64) ([]byte, error) {
		b, err := read(pos, n)
		b = slices.Clone(b)
		for _, p := range g.patches {
			from, to := max(p.at, pos), min(p.at+int64(len(p.b)), pos+n)
			if from >= to {
				continue
			}
			if grow := to - pos - int64(len(b)); grow > 0 {
				b = append(b, make([]byte, grow)...)
			}
			copy(b[from-pos:to-pos], p.b[from-p.at:])
		}
		return b, err
	}
}

// checkTail reports a finding if an open segment's file cannot be read beyond the last position that is known to
// be durable. Such damage can mean data loss: records can be synced directly to the segment file before the
// journal records the new end, so the unreadable blocks may have held the newest records. In repair mode,
// checkTail also drops the segment.
func (d *doctor) checkTail(g *recoveredSegment) error {
	if g.sealed {
		return nil
	}
	var c *CorruptError
	if err := d.readTail(g); !errors.As(err, &c) {
		return err
	}
	f := d.add(c, "run doctor with --repair: the segment is dropped, and the newest records may be missing")
	if g.meta.Critical {
		g.lost = max(g.lost, 1) // mark the segment as incomplete, as when part of the journal is unreadable
	}
	if !d.repair {
		return nil
	}
	f.Repaired, f.Remedy = true, "the segment was dropped, and the newest records may be missing; the file is kept in "+damagedDir
	return d.replaceFile(g, c.Offset, false)
}

// readTail reads the segment's file from its durable end on, and returns an error if any of it is unreadable.
func (d *doctor) readTail(g *recoveredSegment) error {
	f, err := d.s.fs.Open(d.s.path(g.path))
	if err != nil {
		return nil //nolint:nilerr // a missing file has no unreadable blocks
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	read := newPieceReader(f)
	for at := g.tip.length; at < info.Size(); {
		b, err := read(at, min(1<<20, info.Size()-at))
		if at += int64(len(b)); len(b) == 0 {
			return unreadable(g.path, at, err)
		}
	}
	return nil
}

// checkIndex reports a stale or corrupt index file, and deletes it in repair mode. This is not damage, because
// the index can be rebuilt.
func (d *doctor) checkIndex(g *recoveredSegment) error {
	path := g.path + ".idx"
	info, err := d.s.fs.Stat(d.s.path(path))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	seg := d.s.newSegment(g.instance, g.meta, g.tip, g.sealed, g.lost)
	good := int64(len(seg.readIndex(g.tip.length))) * indexEntrySize
	if good == info.Size() {
		return nil
	}
	f := Finding{
		File: path, Offset: good, What: "the saved index is stale or damaged from here on",
		Remedy: "no action needed: the index is rebuilt on demand",
	}
	if d.repair {
		if err := d.s.fs.Remove(d.s.path(path)); err != nil {
			return err
		}
		f.Repaired = true
	}
	d.report.Findings = append(d.report.Findings, f)
	return nil
}

// reportOrphans reports files in the segment directory that belong to no known segment. It does not delete
// them: only an explicit deletion removes a file (I17).
func (d *doctor) reportOrphans() {
	names, _ := d.s.fs.List(d.s.path(segmentDir))
	known := markedFiles(names)
	for _, g := range slices.Concat(d.r.inOrder(), d.r.dead) {
		known[g.path], known[g.path+".idx"] = true, true
	}
	slices.Sort(names)
	for _, n := range names {
		if path := segmentDir + "/" + n; !known[strings.TrimSuffix(path, markerSuffix)] {
			d.report.Findings = append(d.report.Findings, Finding{
				File: path, What: "the file belongs to no segment", Remedy: "no action needed: the file is ignored; remove it if you do not need it",
			})
		}
	}
}

// finish makes the repair durable by writing a new manifest, which leaves the journal empty.
func (d *doctor) finish(names []string) error {
	if err := d.r.finish(); err != nil {
		return err
	}
	for _, j := range d.r.manifest.journal { // keep the sizes of the existing journal files
		d.s.files.first, d.s.files.size = min(d.s.files.first, j.size), max(d.s.files.size, j.size)
	}
	whole := slices.DeleteFunc(slices.Clone(d.r.manifest.journal), func(j manifestJournal) bool { return d.r.spoiled[j.name] })
	if err := d.s.files.open(names, whole); err != nil {
		return err
	}
	if _, err := d.r.checkpoint(); err != nil {
		return errors.Join(err, d.s.files.close())
	}
	for i := range d.report.Findings {
		if f := &d.report.Findings[i]; strings.HasPrefix(f.File, journalDir) {
			f.Repaired, f.Remedy = true, "the other journal commits were kept; the newest records may be missing"
		}
	}
	for _, path := range d.s.remover.remaining() {
		d.report.Findings = append(d.report.Findings, Finding{
			File: path, What: "the file is obsolete, but cannot be removed", Damage: d.r.spoiled[path],
			Remedy: "close the programs that have it open, and run doctor with --repair again",
		})
	}
	return d.s.files.close()
}
