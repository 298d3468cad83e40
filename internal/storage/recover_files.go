package storage

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/internal/format/batch"
)

// finish removes the files of deleted segments, and then runs finishSegment on the others concurrently.
func (r *recoverer) finish() error {
	if err := r.s.remover.resume(r.segs); err != nil {
		return err
	}
	for _, g := range r.dead {
		r.s.remover.remove(g.path, g.path+".idx")
	}
	var mu sync.Mutex
	workers, ctx := errgroup.WithContext(context.Background())
	all, next := r.inOrder(), atomic.Int64{}
	for range r.s.cfg.SyncWorkers {
		workers.Go(func() (err error) {
			for i := next.Add(1); i <= int64(len(all)) && err == nil && ctx.Err() == nil; i = next.Add(1) {
				var kept, torn int64
				kept, torn, err = r.finishSegment(all[i-1])
				mu.Lock()
				r.report.Kept += kept
				r.report.Torn += torn
				mu.Unlock()
			}
			return err
		})
	}
	return workers.Wait()
}

// reserveVerifyBudget reports whether a segment of the given size fits in the remaining Config.VerifyBytes, and
// deducts it if so.
func (r *recoverer) reserveVerifyBudget(bytes int64) bool {
	if r.verified.Add(bytes) <= r.s.cfg.VerifyBytes {
		return true
	}
	r.verified.Add(-bytes)
	return false
}

// finishSegment checks a segment's file against the end position recovered from the manifest and the journal,
// and makes the file durable. Of the bytes after that position, it returns how many it kept and how many it
// discarded as torn.
func (r *recoverer) finishSegment(g *recoveredSegment) (kept, torn int64, err error) {
	info, err := r.s.fs.Stat(r.s.path(g.path))
	size := int64(0)
	switch {
	case err == nil:
		size = info.Size()
	case !errors.Is(err, os.ErrNotExist):
		return 0, 0, fmt.Errorf("stat %s: %w", g.path, err)
	case g.tip.length > headerSize && !g.touched:
		return 0, 0, corrupt(g.path, 0, "the file is missing")
	}
	if size < headerSize && g.tip.length == headerSize && !g.sealed {
		return 0, 0, nil // created, but its header was never fully written
	}
	if size < g.tip.length {
		return 0, 0, corrupt(g.path, size, "the file is truncated, expected %d durable bytes", g.tip.length)
	}
	if _, err := r.file(g); err != nil {
		return 0, 0, err
	}
	defer func() {
		if g.f == nil {
			return // a repair failed to replace the file
		}
		if cerr := g.f.Close(); err == nil {
			err = cerr
		}
		g.f = nil
	}()
	g.onDisk = true
	if err := r.recoverHeader(g); err != nil {
		return 0, 0, err
	}
	switch {
	case g.sealed:
		err = r.recoverFooter(g)
	case g.wipe:
		err = r.wipeTail(g, size)
	default:
		kept, torn, err = r.recoverTail(g, size)
	}
	if err == nil && r.reserveVerifyBudget(g.tip.length) {
		_, err = verify(g.path, &g.meta, g.tip, newPieceReader(g))
	}
	if err == nil && g.touched {
		err = asSyncError(g.f.SyncData())
	}
	if err == nil && g.tip.first == 0 && g.tip.length > headerSize {
		h, herr := headerAt(g.f, headerSize)
		if herr != nil {
			return kept, torn, corrupt(g.path, headerSize, "%v", herr)
		}
		g.tip.first = h.AppendTime
	}
	return kept, torn, err
}

// wipeTail zeroes the bytes that a truncation has discarded. It also writes those that read as zeros, because after a failed sync
// the disk may still have the batches.
func (r *recoverer) wipeTail(g *recoveredSegment, size int64) error {
	zeros := make([]byte, 64<<10)
	for at := g.tip.length; at < size; at += int64(len(zeros)) {
		clear(zeros) // a vfs.File may modify its argument
		if err := r.write(g, zeros[:min(int64(len(zeros)), size-at)], at); err != nil {
			return err
		}
	}
	return nil
}

// recoverHeader checks the file's header, and rewrites it if the segment has never been checkpointed.
func (r *recoverer) recoverHeader(g *recoveredSegment) error {
	want := encodeHeader(r.s.id, g.instance, &g.meta)
	got := make([]byte, headerSize)
	if n, _ := g.f.ReadAt(got, 0); n == headerSize && string(got) == string(want) {
		return nil
	}
	if g.fresh {
		return r.write(g, want, 0)
	}
	if err := checkVersion(g.path, got, headerMagic, fileVersion); err != nil {
		return err
	}
	return corrupt(g.path, 0, "the segment header does not match the manifest")
}

// recoverFooter checks a sealed segment's footer, or rewrites it if recovery has modified the segment.
func (r *recoverer) recoverFooter(g *recoveredSegment) error {
	want := encodeFooter(r.s.id, g.instance, g.meta.ID, &g.tip, g.lost)
	if g.touched {
		return r.write(g, want, g.tip.length)
	}
	got := make([]byte, footerSize)
	if n, _ := g.f.ReadAt(got, g.tip.length); n < footerSize || string(got) != string(want) {
		return corrupt(g.path, g.tip.length, "the footer does not match the sealed segment")
	}
	return nil
}

// recoverTail scans the file beyond the end position recovered from the manifest and the journal. Valid batches
// that continue the segment are kept, and are rewritten because they may exist only in the page cache. The
// remainder is a torn write and is zeroed.
func (r *recoverer) recoverTail(g *recoveredSegment, size int64) (kept, torn int64, err error) {
	const window = batch.MaxSize + 1<<20
	read := newPieceReader(g)
	for g.tip.length < size {
		buf, err := read(g.tip.length, min(window, size-g.tip.length))
		if err != nil && (!r.tolerant || syserr.IsExhausted(err)) {
			return kept, torn, unreadable(g.path, g.tip.length+int64(len(buf)), err)
		}
		used := 0
		for used < len(buf) {
			h, err := batch.ParseHeader(buf[used:])
			if err != nil || int(h.Size) > len(buf)-used || !g.tip.continues(&g.meta, &h) {
				break
			}
			b := buf[used : used+int(h.Size)]
			if _, err := batch.Check(b); err != nil {
				break
			}
			g.tip.advance(&h, b)
			used += len(b)
		}
		if used == 0 {
			break
		}
		if err := r.write(g, buf[:used], g.tip.length-int64(used)); err != nil {
			return kept, torn, err
		}
		kept += int64(used)
	}
	if g.tip.length < size {
		n, err := zeroFrom(g.f, g.path, g.tip.length, size)
		if n > 0 {
			g.touched = true
			torn = n
		}
		if err != nil {
			return kept, torn, fmt.Errorf("erase the torn tail of %s: %w", g.path, err)
		}
	}
	return kept, torn, nil
}

// zeroFrom overwrites a byte range of f with zeros, without extending the file. It returns the approximate
// number of bytes erased: it reads the range in chunks, and does not count the zeros that were already at the
// end of each chunk.
func zeroFrom(f vfs.File, name string, at, end int64) (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	end = min(end, info.Size())
	changed := int64(0)
	buf := make([]byte, 64<<10)
	for at < end {
		b := buf[:min(int64(len(buf)), end-at)]
		if err := readInto(b, f, name, at); err != nil {
			return changed, err
		}
		last := lastNonZero(b)
		if last >= 0 {
			changed += int64(last + 1)
			clear(b)
			if _, err := f.WriteAt(b, at); err != nil {
				return changed, err
			}
		}
		at += int64(len(b))
	}
	return changed, nil
}

func lastNonZero(b []byte) int {
	for i := len(b) - 1; i >= 0; i-- {
		if b[i] != 0 {
			return i
		}
	}
	return -1
}
