package storage

import (
	"errors"
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/internal/format/batch"
)

// part holds the writes to one segment within one group commit.
type part struct {
	seg    *Segment
	ops    []*op
	start  tip
	end    tip
	bytes  int
	seal   bool
	direct bool
	weak   bool
	// tied is set if the group commit has further work for the segment, which must not overtake the part.
	tied bool
	// priority is the lowest priority of the batches.
	priority batch.Priority
	// file is the segment's file, which stays open from the write until closePart.
	file *segmentFile
	err  error
	// cached is a buffer for Segment.publish.
	cached []cachedBatch
}

// checkOp returns an error if the queued op o can no longer run, because the segment has been deleted or
// sealed, or because an earlier append was rejected.
func (g *Segment) checkOp(o *op) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.deleted:
		return ErrSealed
	case o.term != g.term && o.kind != opSeal:
		return errEarlierAppendRejected
	case g.sealed && o.kind == opAppend:
		return ErrSealed
	}
	return nil
}

func (w *writer) newPart(g *Segment) *part {
	var p *part
	if n := len(w.freeParts); n > 0 {
		p, w.freeParts = w.freeParts[n-1], w.freeParts[:n-1]
	} else {
		p = &part{}
	}
	p.seg, p.start, p.end, p.weak = g, g.written, g.written, g.meta.Durability.Weak
	p.priority = batch.Essential
	w.bySeg[g] = p
	w.parts = append(w.parts, p)
	return p
}

// writePart writes one segment's batches of a group commit to the segment file, or defers that write. It also
// copies them to the journal, unless the file will be synced directly or the segment has weak durability. A returned
// error is fatal to the store.
func (w *writer) writePart(p *part) error {
	p.direct = w.useDirectSync(p)
	var deferred bool
	var err error
	if len(w.parts) > 1 { // beside the sync, a single write costs little
		deferred, err = w.s.behind.tryDefer(p)
	}
	if err == nil && !deferred {
		err = w.admitAndWrite(p)
	}
	if err != nil || p.err != nil {
		return err
	}
	if !p.direct {
		p.seg.markDirty(w.generation) // before the file is released, so that it stays open
		w.s.closePart(p)
	}
	if !p.direct && !p.weak {
		w.journalBatches(p)
	}
	if p.seal {
		w.round.tip(entrySeal, p.seg.instance, &p.end)
	}
	return nil
}

// admitAndWrite writes a part to its file, or rejects it if space, descriptors or memory run out. A returned error is fatal.
func (w *writer) admitAndWrite(p *part) error {
	if p.bytes > 0 && !p.seg.meta.Critical && !w.s.space.admit(p.priority, int64(p.bytes)) {
		return w.rejectPart(p, errNoSpace, nil)
	}
	return w.retryOrReject(p, w.s.writeToFile(p, &w.scratch))
}

// retryOrReject handles the result of Store.writeToFile. It repeats the write with reserved space if the part may use any.
// After any other shortage it rejects the part and erases the partial write. A returned error is fatal.
func (w *writer) retryOrReject(p *part, err error) error {
	for syserr.IsNoSpace(err) && w.borrowFor(p) {
		err = w.s.writeToFile(p, &w.scratch)
	}
	if isTransient(err) {
		return w.rejectPart(p, err, p.file)
	}
	if err != nil {
		return fmt.Errorf("write segment %v: %w", p.seg.meta.ID, err)
	}
	return nil
}

// writeToFile opens a part's file and writes the part. It may be repeated after an error. The caller must call closePart.
func (s *Store) writeToFile(p *part, scratch *[]byte) (err error) {
	if p.file == nil {
		if p.file, err = s.openForWrite(p.seg); err != nil {
			return err
		}
	}
	if err := s.behind.flush(p.file, nil); err != nil {
		return err
	}
	if *scratch, err = s.writeBatches(p, (*scratch)[:0]); err == nil {
		p.seg.written = p.end
	}
	return err
}

// closePart releases the file of a part, if it has one.
func (s *Store) closePart(p *part) {
	if p.file != nil {
		p.file = nil
		s.handles.put(p.seg)
	}
}

// borrowFor frees reserved space for a part whose write found none, and reports whether it did. Only a critical segment may use
// the ballast, once the reserve file is gone.
func (w *writer) borrowFor(p *part) bool {
	// Measure the disk again, so that this part is checked against what is really left, and ordinary parts of the same group
	// commit do not take the freed space.
	w.s.space.markFull()
	if p.seg.meta.Critical {
		return w.borrowReserve() || w.borrowBallast()
	}
	return p.priority > batch.Ordinary && w.s.space.admit(p.priority, int64(p.bytes)) && w.borrowReserve()
}

// openForWrite opens the file of g; the caller must release it with handleCache.put. If too many files are
// open, it first syncs some idle ones so that they can be closed.
func (s *Store) openForWrite(g *Segment) (*segmentFile, error) {
	h := s.handles
	f, err := h.getWithin(g, h.hardLimit)
	if errors.Is(err, errTooManyOpen) || syserr.IsExhausted(err) {
		if err := s.syncIdle(); err != nil {
			return nil, err
		}
		f, err = h.get(g)
	}
	return f, err
}

// markDirty records that the segment file has unsynced data, along with the generation number of the journal
// file in use when it was written. If the file already has older unsynced data, the older number is kept.
func (g *Segment) markDirty(generation uint64) { g.dirtyFrom.CompareAndSwap(0, generation) }

// useDirectSync reports whether one segment's batches in a group commit should be made durable by syncing the
// segment file. That is cheaper than the journal for a large write, and it keeps the group commit within half a journal file.
//
// A weak-durability segment may have data only in the page cache. It is synced when it is sealed, because a sealed segment must be
// entirely durable, and while the interval syncs are overdue.
func (w *writer) useDirectSync(p *part) bool {
	if p.weak {
		return p.seal || p.seg.meta.Durability.Interval > 0 && w.s.intervals.overdue()
	}
	return p.bytes >= w.s.cfg.DirectBytes || int64(p.bytes) > w.cur.size/4 ||
		w.round.size()+int64(p.bytes)+2*blockSize > w.cur.size/2
}

// writeBatches appends a part's batches to its file, followed by the footer if it seals the segment. Small batches are
// coalesced into one write, and large ones are written without copying. It returns buf for reuse.
func (s *Store) writeBatches(p *part, buf []byte) ([]byte, error) {
	const large = 128 << 10
	g := p.seg
	if p.start.length == headerSize {
		buf = append(buf, encodeHeader(s.id, g.instance, &g.meta)...)
	}
	at := p.start.length - int64(len(buf))
	write := func(b []byte) (err error) {
		if len(b) > 0 {
			_, err = p.file.WriteAt(b, at)
			at += int64(len(b))
		}
		return err
	}
	for _, o := range p.ops {
		if o.kind != opAppend {
			continue
		}
		if len(o.batch) >= large || len(buf)+len(o.batch) > 1<<20 {
			if err := write(buf); err != nil {
				return buf, err
			}
			buf = buf[:0]
		}
		if len(o.batch) < large {
			buf = append(buf, o.batch...)
		} else if err := write(o.batch); err != nil {
			return buf, err
		}
	}
	if p.seal {
		buf = append(buf, encodeFooter(s.id, g.instance, g.meta.ID, &p.end, g.lost)...)
	}
	return buf, write(buf)
}

func (w *writer) journalBatches(p *part) {
	if p.bytes == 0 {
		return // a seal without appends
	}
	w.round.data(p.seg.instance, p.start.length, p.bytes)
	for _, o := range p.ops {
		if o.kind == opAppend {
			w.round.appendData(o.batch)
		}
	}
}

// rejectPart fails all of one segment's operations in a group commit, for lack of space, descriptors or memory.
// If the caller passes a partly written file, the partial write is first zeroed and synced, because a rejected
// batch must never appear after a crash.
func (w *writer) rejectPart(p *part, cause error, wrote *segmentFile) error {
	g := p.seg
	if wrote != nil {
		if err := w.wipe(g, wrote, p.start.length, p.end.length+footerSize); err != nil {
			return fmt.Errorf("truncate segment %v after a failed write: %w", g.meta.ID, err)
		}
	}
	if syserr.IsNoSpace(cause) { // only after a real ENOSPC: marking the disk full postpones the next free space check
		w.s.space.markFull()
	}
	p.err = g.rejectionError("append to", cause)
	if !syserr.IsExhausted(cause) {
		w.s.cfg.Observer.Limit("disk_full")
	} else if time.Since(w.lastExhaustionLog) > time.Minute {
		w.lastExhaustionLog = time.Now()
		w.s.cfg.Log.Warn("rejecting appends: out of file descriptors or memory; raise the limit (ulimit -n)", "err", p.err)
	}
	g.mu.Lock()
	g.term++
	g.submitted = p.start
	g.sealing = false
	g.mu.Unlock()
	for _, o := range p.ops {
		o.err = p.err
	}
	return nil
}

// rejectForFullJournal fails the operations of a group commit when the journal is full and no checkpoint can
// free it. Segment deletions still go ahead. So do writes to critical segments such as the catalog's log, where
// a deletion must be recorded first. Both must fit in the current journal file.
func (w *writer) rejectForFullJournal(starved error) {
	room := w.cur.size - w.pos - 2*blockSize
	fits := func(bytes int) bool {
		if int64(bytes) > room {
			return false
		}
		room -= int64(bytes)
		return true
	}
	for i := range w.ops {
		o := &w.ops[i]
		switch {
		case o.kind == opDelete && !fits(entryHeader):
			o.err = o.seg.rejectionError("delete", starved)
			o.seg.cancelDelete()
		case o.kind == opCreate && !(o.seg.meta.Critical && fits(maxEntryOverhead)):
			o.err = o.seg.rejectionError("create", starved)
		case o.kind == opTruncate:
			o.err = o.seg.rejectionError("truncate", starved)
			o.seg.cancelTruncate()
		}
	}
	for _, p := range w.parts {
		need := maxEntryOverhead
		if !p.weak && !w.useDirectSync(p) {
			need += p.bytes
		}
		if !p.seg.meta.Critical || !fits(need) {
			_ = w.rejectPart(p, starved, nil) // cannot fail: nothing has been written
		}
	}
}

var errStarved = errors.New("the write-ahead journal is full, and a checkpoint cannot free any of it")

// wipe zeroes the given byte range of segment g's file f, without extending the file, and syncs it.
func (w *writer) wipe(g *Segment, f vfs.File, at, end int64) error {
	err := w.retryOverwrite(func() error {
		_, err := zeroFrom(f, g.path, at, end)
		return err
	})
	if err != nil {
		return err
	}
	if err := w.s.syncDirEntry(g); err != nil {
		return err
	}
	return w.s.syncSegment(g, f, SyncMeta)
}
