package storage

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// This file contains the repairs that lose no records. Segment files are written through the recoverer, so a
// dry run sees the result of a repair without changing the disk.

// repairFile corrects a single flipped bit in a small checksummed file, and reports whether it found one.
func (d *doctor) repairFile(name string) (bool, error) {
	b, err := readFile(d.s.fs, d.s.dir, name)
	if _, whole := stripChecksum(b); err != nil || len(b) < 4 || whole {
		return false, nil //nolint:nilerr // the code that loads the file reports the error
	}
	body, sum := b[:len(b)-4], b[len(b)-4:]
	differs := crc32.Checksum(body, castagnoli) ^ le.Uint32(sum)
	at, ok := len(body), bits.OnesCount32(differs) == 1 // if the checksums differ in one bit, the stored checksum itself is corrupt
	if ok {
		le.PutUint32(sum, le.Uint32(sum)^differs)
	} else if at, ok = batch.FlipBack(body, differs); !ok {
		return false, nil
	}
	d.reportLossless(name, int64(at), "a bit is flipped", "the file checksum identifies the bit")
	if !d.repair {
		return true, nil
	}
	return true, writeFile(d.s.fs, d.s.dir, name, b)
}

// repairRounds tries to repair each corrupt group commit in the journal by correcting a single flipped bit, and
// returns how many it fixed.
func (d *doctor) repairRounds() (filled int, err error) {
	for _, hole := range d.r.holes {
		f, err := d.s.fs.OpenReadWrite(d.s.path(hole.File), vfs.WriteCategoryUnspecified)
		if err != nil {
			continue // the file cannot be opened for writing, so this corruption stays unrepaired
		}
		err = func() error {
			defer f.Close()
			info, err := f.Stat()
			if err != nil {
				return err
			}
			b, _ := newPieceReader(f)(hole.Offset, info.Size()-hole.Offset)
			at, size := repairRound(b, d.s.id)
			if size == 0 {
				return nil
			}
			filled++
			d.reportLossless(hole.File, hole.Offset+int64(at), "a bit is flipped", "the journal commit checksum identifies the bit")
			if !d.repair {
				return nil
			}
			if _, err := f.WriteAt(b[:size], hole.Offset); err != nil {
				return fmt.Errorf("write %s: %w", hole.File, err)
			}
			return asSyncError(f.SyncData())
		}()
		if err != nil {
			return filled, err
		}
	}
	return filled, nil
}

// repairRound corrects a single flipped bit in the group commit at the start of the journal data b. It returns
// the position of the corrected byte and the size of the group commit, or size 0 if one bit flip does not
// explain the corruption.
func repairRound(b []byte, store ident.StoreID) (at int, size int64) {
	whole := func() int64 {
		r, _ := parseRound(b, store)
		return r.size
	}
	for bit := range 8 * min(len(b), roundHeader) { // try each header bit: the checksum depends on the length field
		b[bit/8] ^= 1 << (bit % 8)
		if int64(le.Uint32(b[8:])) < int64(len(b)) && whole() > 0 {
			return bit / 8, whole()
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
	if len(b) < roundHeader || padded(roundHeader+int64(le.Uint32(b[8:]))) > int64(len(b)) {
		return 0, 0
	}
	body := b[roundHeader:padded(roundHeader+int64(le.Uint32(b[8:])))]
	sum := crc32.Update(crc32.Checksum(b[:roundHeader-4], castagnoli), castagnoli, body)
	at, ok := batch.FlipBack(body, sum^le.Uint32(b[roundHeader-4:]))
	if !ok || whole() == 0 {
		return 0, 0
	}
	return at + roundHeader, whole()
}

// repairHeader rewrites a segment's header if it is corrupt. The manifest and the journal contain all of its
// fields.
func (d *doctor) repairHeader(g *recoveredSegment) error {
	if g.fresh || g.tip.length == headerSize && !g.sealed {
		return nil
	}
	got, err := d.read(g, 0, headerSize)
	want := encodeHeader(d.s.id, g.instance, &g.meta)
	if string(got) == string(want) || err != nil { // the header is intact, or is unreadable and so cannot be rewritten in place
		return nil //nolint:nilerr // the verify method reports unreadable and missing files
	}
	if err := checkVersion(g.path, got, headerMagic, fileVersion); status.CodeOf(err) == status.DataNewer {
		return err
	}
	d.reportLossless(g.path, 0, "the segment header does not match the manifest", "the header is rewritten")
	return d.r.write(g, want, 0)
}

// read reads n bytes of a segment with the replayed journal data applied. It does not keep the file open,
// because a later write may replace it and some systems cannot replace an open file.
func (d *doctor) read(g *recoveredSegment, at, n int64) ([]byte, error) {
	f, err := d.s.fs.Open(d.s.path(g.path))
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return g.overlay(newPieceReader(f))(at, n)
}

// repairFooter reports a problem if the journal shows that a segment was sealed, but its footer cannot be
// written because that disk block is unreadable. No data is lost: the repair writes the footer to a new file.
func (d *doctor) repairFooter(g *recoveredSegment) error {
	if !g.sealed || !g.touched {
		return nil // replay does not write this segment's footer; the verify method checks it
	}
	f, err := d.s.fs.Open(d.s.path(g.path))
	if err != nil {
		return nil //nolint:nilerr // the verify method reports a missing file
	}
	defer f.Close()
	b, err := newPieceReader(f)(g.tip.length, padded(g.tip.length+footerSize)-g.tip.length)
	if err == nil {
		return nil
	}
	at := g.tip.length + int64(len(b))
	var c *CorruptError
	if err := unreadable(g.path, at, err); !errors.As(err, &c) {
		return err
	}
	d.reportLossless(g.path, at, c.What, "the footer is restored from the journal")
	return nil
}

// repairBatch corrects a single flipped bit in the batch that follows the last valid one. It returns false if
// one bit flip does not explain the corruption.
func (d *doctor) repairBatch(g *recoveredSegment, good tip, damage error) (bool, error) {
	var c *CorruptError
	if !errors.As(damage, &c) {
		return false, nil
	}
	b, _ := d.read(g, good.length, min(batch.MaxSize, g.tip.length-good.length))
	at, ok := batch.RepairBitFlip(b)
	if !ok {
		return false, nil
	}
	h, err := batch.ParseHeader(b)
	if err != nil || !good.continues(&g.meta, &h) {
		return false, nil
	}
	d.reportLossless(g.path, good.length+int64(at), "a bit is flipped", "the batch checksum identifies the bit")
	return true, d.r.write(g, b[:h.Size], good.length)
}

// reportLossless adds a finding for damage that can be repaired without losing data.
func (d *doctor) reportLossless(file string, at int64, what, how string) {
	f := Finding{File: file, Offset: at, What: what, Damage: true, Repaired: d.repair, Remedy: how + ", and nothing is lost"}
	if !d.repair {
		f.Remedy = "run doctor with --repair: " + f.Remedy
	}
	d.report.Findings = append(d.report.Findings, f)
}

// adoptOrphans handles segment files that neither the manifest nor the journal lists. If part of the journal is
// corrupt, the entries that created these segments may have been lost, so the segments are rebuilt from their
// file headers. This can bring back a deleted segment, which the broker later deletes again.
func (d *doctor) adoptOrphans() {
	if len(d.r.holes) == 0 {
		return
	}
	names, _ := d.s.fs.List(d.s.path(segmentDir))
	known := markedFiles(names)
	for _, g := range d.r.segs {
		known[g.path] = true
	}
	slices.Sort(names)
	for _, name := range names {
		path := segmentDir + "/" + name
		if known[path] || !strings.HasSuffix(name, ".seg") {
			continue
		}
		m, ok := d.readHeader(path)
		if !ok || segmentPath(m.meta.ID, m.instance) != path {
			continue
		}
		d.r.segs[m.instance] = &recoveredSegment{manifestSegment: m, path: path}
		d.r.manifest.nextInstance = max(d.r.manifest.nextInstance, m.instance+1)
		d.report.Findings = append(d.report.Findings, Finding{
			File: path, What: "the journal entries for this segment are lost, but its file is intact",
			Remedy: "the segment is recovered from its file", Repaired: d.repair,
		})
	}
}

// readHeader decodes the header of a segment file. It returns false unless the header is intact and belongs to
// this store.
func (d *doctor) readHeader(path string) (m manifestSegment, ok bool) {
	f, err := d.s.fs.Open(d.s.path(path))
	if err != nil {
		return m, false
	}
	defer f.Close()
	b, _ := newPieceReader(f)(0, headerSize)
	if checkVersion(path, b, headerMagic, fileVersion) != nil {
		return m, false
	}
	body, whole := stripChecksum(b)
	if !whole {
		return m, false
	}
	in := decoder{b: body[8:]}
	store := in.id()
	m.instance, m.meta = in.u64(), in.meta()
	m.tip = m.meta.startTip()
	return m, store == d.s.id && in.err == nil
}

// beyondRepair returns advice for the operator if a damaged segment must not be truncated, and "" otherwise.
// Truncating a critical segment, such as the catalog's log, would make the store look as if it had never held
// the missing entries.
func beyondRepair(g *recoveredSegment) string {
	if !g.meta.Critical {
		return ""
	}
	return fmt.Sprintf("restore %s from a backup or, in a cluster, restart this node with an empty data directory, which loses "+
		"the records that only this node has: "+
		"the file holds the topic metadata, so a repair would lose topics whose records are intact", g.path)
}
