package storage

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
)

// truncateDamaged seals a damaged segment after its last valid batch and records the number of lost records.
// The replacement file keeps the original length, so a repair that is interrupted before it writes the manifest
// finds the same damage when it runs again.
func (d *doctor) truncateDamaged(g *recoveredSegment, good tip, lost uint64) error {
	if err := d.replaceFile(g, good.length, true); err != nil {
		return err
	}
	if err := d.s.fs.Remove(d.s.path(g.path + ".idx")); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	g.tip, g.sealed, g.lost = good, true, lost
	return d.r.write(g, encodeHeader(d.s.id, g.instance, &g.meta), 0)
}

// replaceFile moves the segment's file to damagedDir and replaces it with a new file that holds the given
// number of its leading bytes. If keepSize is set, the new file is padded with zeros to the original size. A
// new file is needed because a disk may also fail writes to a sector that it cannot read.
func (d *doctor) replaceFile(g *recoveredSegment, keep int64, keepSize bool) error {
	f, err := d.r.file(g)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return err
	}
	size := keep
	if keepSize {
		size = max(keep, info.Size())
	}
	next := d.s.path(g.path + tempSuffix)
	if err := copyReadable(d.s.fs, f, next, keep, size); err != nil {
		return fmt.Errorf("copy the intact part of %s: %w", g.path, err)
	}
	if info.Size() > 0 && !g.quarantined {
		if err := d.quarantine(f, g.path, info.Size()); err != nil {
			return fmt.Errorf("quarantine %s: %w", g.path, err)
		}
		g.quarantined = true
	}
	g.f = nil
	if err := f.Close(); err != nil {
		return err
	}
	if err := d.s.fs.Rename(next, d.s.path(g.path)); err != nil {
		return err
	}
	g.touched = true
	return syncDir(d.s.fs, d.s.path(segmentDir))
}

// makeWritable replaces the segment's file with a copy in which unreadable blocks are zeroed. The kernel cannot
// write part of a block that it cannot read.
func (d *doctor) makeWritable(g *recoveredSegment) error {
	info, err := d.s.fs.Stat(d.s.path(g.path))
	if err != nil {
		return err
	}
	return d.replaceFile(g, info.Size(), true)
}

// quarantine durably preserves a damaged segment file in damagedDir, without overwriting files from earlier
// repairs. It hard-links the original so that recovery tools can extract more from it. If linking fails, it
// copies the readable blocks instead.
func (d *doctor) quarantine(f vfs.File, path string, size int64) error {
	if err := MakeDir(d.s.fs, d.s.path(damagedDir), 0o755); err != nil {
		return err
	}
	name := d.s.path(damagedDir + "/" + strings.TrimPrefix(path, segmentDir+"/"))
	aside := name
	for n := 2; ; n++ {
		_, err := d.s.fs.Stat(aside)
		if errors.Is(err, os.ErrNotExist) {
			break
		}
		if err != nil {
			return err
		}
		aside = fmt.Sprintf("%s.%d", name, n)
	}
	if d.s.fs.Link(d.s.path(path), aside) != nil {
		err := copyReadable(d.s.fs, f, aside+tempSuffix, size, size)
		if err == nil {
			err = d.s.fs.Rename(aside+tempSuffix, aside)
		}
		if err != nil {
			return err
		}
	}
	return syncDir(d.s.fs, d.s.path(damagedDir))
}

// copyReadable creates and syncs a file of the given size, into which it copies the given number of leading
// bytes of f. Unreadable blocks and the rest of the new file are zeros.
func copyReadable(fs vfs.FS, f vfs.File, name string, first, size int64) error {
	if err := fs.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	to, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if size > 0 {
		_, err = to.WriteAt([]byte{0}, size-1)
	}
	read := newPieceReader(f)
	for at := int64(0); at < first && err == nil; {
		b, rerr := read(at, min(1<<20, first-at))
		switch {
		case len(b) > 0:
			_, err = to.WriteAt(b, at)
			at += int64(len(b))
		case syserr.IsExhausted(rerr):
			err = rerr
		default:
			at += blockSize - at%blockSize
		}
	}
	if err == nil {
		err = asSyncError(to.Sync())
	}
	return errors.Join(err, to.Close())
}
