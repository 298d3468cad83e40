package storage

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/syserr"
)

// writeBehind defers the writes of journaled batches to their segment files, so that one system call covers many group commits.
// Without it, a group commit for a thousand partitions would make a thousand writes.
//
// A deferred batch is as durable as one in the page cache: recovery rewrites both from the journal. Its segment is dirty, so
// its file stays open, and a checkpoint flushes the file before it syncs it. A file is also flushed before any other change to it,
// when it or the store holds too many deferred bytes, and every tailExpiryInterval. The batches are not copied, and are
// mostly those that the tail cache holds anyway.
//
// An acknowledged batch can no longer be rejected for lack of space. Writes are therefore deferred only while the disk is far from
// full and the ballast, which has space for everything in the journal, is complete.
type writeBehind struct {
	s *Store
	// bytes is the size of all deferred batches.
	bytes atomic.Int64
	// scheduled is set while a call of expire is pending.
	scheduled atomic.Bool
	// rescueMu serializes the use of the ballast.
	rescueMu chanMutex
}

// tryDefer defers the write of a part and reports whether it did. Otherwise the caller must write or reject the part, unless
// there is an error, which is fatal. The caller must hold roundMu, and mark the segment dirty before it calls closePart.
func (b *writeBehind) tryDefer(p *part) (deferred bool, err error) {
	s, size := b.s, int64(p.bytes)
	fileLimit, limit := int64(s.cfg.DirectBytes/2), s.cfg.TailCacheBytes
	onlyJournaledBatches := !p.direct && !p.weak && !p.seal && p.start.length > headerSize
	if !onlyJournaledBatches || p.seg.meta.Critical || size > fileLimit/2 || !s.ballast.complete.Load() {
		return false, nil
	}
	p.file, err = s.openForWrite(p.seg)
	if err == nil && (p.file.bytes.Load()+size > fileLimit || b.bytes.Load()+size > limit) {
		err = b.flush(p.file, nil)
	}
	if err != nil && !isTransient(err) {
		return false, fmt.Errorf("write segment %v: %w", p.seg.meta.ID, err)
	}
	if err != nil || b.bytes.Load()+size > limit || !s.space.admitWithHeadroom(size, limit) {
		return false, nil
	}
	p.file.deferPart(p)
	p.seg.written = p.end
	b.schedule()
	return true, nil
}

// flush is like segmentFile.flush, but uses the ballast if another program has filled the disk. It then flushes all files, so
// that the ballast is released only once.
func (b *writeBehind) flush(f *segmentFile, flushed func()) error {
	if err := f.flush(flushed); !syserr.IsNoSpace(err) {
		return err
	}
	b.rescueMu.lock()
	defer b.rescueMu.unlock()
	b.s.space.markFull()
	if b.bytes.Load() > 0 && b.s.ballast.release() {
		defer b.s.restoreBallast()
	}
	if err := b.forEachFile(func(f *segmentFile) error { return f.flush(nil) }); err != nil {
		return err
	}
	return f.flush(flushed)
}

// forEachFile calls fn for the files that have deferred batches, until it fails.
func (b *writeBehind) forEachFile(fn func(*segmentFile) error) error {
	for _, g := range b.s.handles.withDeferred() {
		f, err := b.s.handles.get(g)
		if err == nil {
			err = fn(f)
			b.s.handles.put(g)
		}
		if err != nil && !errors.Is(err, errSegmentRemoved) {
			return fmt.Errorf("write segment %v: %w", g.meta.ID, err)
		}
	}
	return nil
}

func (b *writeBehind) schedule() {
	if !b.scheduled.Load() && b.scheduled.CompareAndSwap(false, true) {
		time.AfterFunc(tailExpiryInterval, b.expire)
	}
}

// expire flushes all files, so that an idle store holds no batches in memory.
func (b *writeBehind) expire() {
	b.scheduled.Store(false)
	_ = b.s.whileOpen(func() error { // a store that is closed or has failed writes nothing
		switch err := b.forEachFile(func(f *segmentFile) error { return b.flush(f, nil) }); {
		case isTransient(err):
			b.schedule()
		case err != nil:
			b.s.fail(err)
		}
		return nil
	})
}
