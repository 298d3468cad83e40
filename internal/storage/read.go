package storage

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// ErrOutOfRange is returned for an offset that is not in the segment.
var ErrOutOfRange = errors.New("offset outside the segment")

// Limit bounds a read.
type Limit struct {
	// Bytes limits the total size of the batches; only the first batch may exceed it. Records limits the number
	// of records, counted from the requested offset; the batch that reaches it is the last one returned.
	Bytes, Records int
}

// Read returns complete durable batches, starting with the one that contains offset from. It returns at least
// one batch and then as many as limit allows, or none if from is the durable end.
//
// Batches that are not in the tail cache are read from the file and verified. Read stops before a corrupt
// batch. If that is the first batch, it returns a [CorruptError] with the file and position.
func (g *Segment) Read(from ident.Offset, limit Limit) (Batches, error) {
	g.mu.Lock()
	durable, deleted := g.durable, g.deleted
	g.mu.Unlock()
	switch {
	case deleted:
		return Batches{}, ErrOutOfRange
	case from == durable.tail.Base:
		return Batches{}, nil
	case from < g.meta.Base || from > durable.tail.Base:
		return Batches{}, fmt.Errorf("%w: got offset %d, must be between %d and %d", ErrOutOfRange, from, g.meta.Base, durable.tail.Base)
	}
	if out := g.cache.get(from, durable.tail.Base, limit); len(out) > 0 {
		return Batches{List: out}, nil
	}
	f, err := g.store.handles.get(g)
	if err != nil {
		return Batches{}, err
	}
	defer g.store.handles.put(g)
	pos, err := g.positionBefore(f, from)
	if err != nil {
		return Batches{}, err
	}
	c := collector{g: g, f: f, from: from, limit: limit}
	if err := c.collect(pos, durable.length); err != nil {
		if errors.As(err, new(*CorruptError)) && g.markDamaged() {
			g.store.cfg.Log.Error("read found corrupt data", "err", err)
		}
		if len(c.out.List) == 0 {
			return Batches{}, err
		}
	}
	return c.out, nil // the next read reports any corruption that follows
}

// Scan iterates over the durable batches that contain the offsets [from, to), reading them as Read does. Each
// batch is valid only until the next iteration. An error ends the iteration.
func (g *Segment) Scan(from, to ident.Offset) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		for from < to {
			batches, err := g.Read(from, Limit{Bytes: scanBytes, Records: math.MaxInt32})
			if err != nil {
				yield(nil, err)
				return
			}
			for _, b := range batches.List {
				h, err := batch.ParseHeader(b)
				if from >= to || !yield(b, err) || err != nil {
					batches.Release()
					return
				}
				from = h.End()
			}
			batches.Release()
		}
	}
}

// scanBytes is the amount of data that Scan reads at a time.
const scanBytes = 4 << 20

// positionBefore returns the file position of a batch at or before the one that contains the given offset.
func (g *Segment) positionBefore(f vfs.File, from ident.Offset) (int64, error) {
	g.mu.Lock()
	pos, ok := g.ends.find(from)
	g.mu.Unlock()
	if ok {
		return pos, nil
	}
	if from == g.meta.Base {
		return headerSize, nil
	}
	entries, err := g.loadIndex(f)
	if err != nil {
		return 0, err
	}
	return find(entries, g.meta.startEntry(), func(e indexEntry) bool { return e.offset <= from }).pos, nil
}

// collector accumulates the batches for one read from a segment file.
type collector struct {
	g     *Segment
	f     vfs.File
	from  ident.Offset
	limit Limit

	out   Batches
	next  ident.Offset
	bytes int
	full  bool

	header [batch.HeaderSize]byte
}

// collect reads batches from the given position of the segment file. It skips those before the requested
// offset, and verifies and collects the rest until it reaches the read's limit or the given end position.
func (c *collector) collect(pos, end int64) error {
	for pos < end && !c.full {
		h, err := c.readHeader(pos, end)
		if err != nil {
			return err
		}
		if c.exceedsLimit(&h) {
			break
		}
		used, err := c.readChunk(pos, int(min(int64(c.chunkSize(&h)), end-pos)))
		if err != nil {
			return err
		}
		pos += int64(used)
	}
	if len(c.out.List) == 0 {
		return corrupt(c.g.path, pos, "offset %d not found at its indexed position", c.from)
	}
	c.g.noteEnd(c.next, pos)
	return nil
}

// largeReadBytes is the size above which a read must acquire the Store.largeReads semaphore, which limits
// memory use.
const largeReadBytes = 2 << 20

// readChunk reads n bytes at pos, collects the batches in them, and returns the number of bytes consumed.
func (c *collector) readChunk(pos int64, n int) (int, error) {
	if n > largeReadBytes {
		slots := c.g.store.largeReads
		slots <- struct{}{}
		defer func() { <-slots }()
	}
	mem, buf := newChunk(n)
	picked := len(c.out.List)
	if err := readInto(buf, c.f, c.g.path, pos); err != nil {
		mem.release()
		return 0, err
	}
	used, err := c.consume(buf, pos)
	if len(c.out.List) > picked {
		c.out.chunks = append(c.out.chunks, mem)
	} else {
		mem.release()
	}
	return used, err
}

// readHeader returns the header of the batch at pos.
func (c *collector) readHeader(pos, end int64) (batch.Header, error) {
	if err := readInto(c.header[:], c.f, c.g.path, pos); err != nil {
		return batch.Header{}, err
	}
	h, err := batch.ParseHeader(c.header[:])
	if err != nil {
		return h, corrupt(c.g.path, pos, "%v", err)
	}
	if int64(h.Size) > end-pos {
		return h, corrupt(c.g.path, pos, "batch extends past the durable end of the segment")
	}
	return h, nil
}

// exceedsLimit reports whether the batch with header h is too large to be added to the read.
func (c *collector) exceedsLimit(h *batch.Header) bool {
	return len(c.out.List) > 0 && c.bytes+int(h.Size) > c.limit.Bytes
}

const (
	// readAheadBytes is how much is read at a time where batches are small.
	readAheadBytes = 256 << 10
	// readAloneBytes is the size from which a batch is read by itself. Reading ahead would end within another large batch,
	// whose start would then be read twice.
	readAloneBytes = 32 << 10
)

// chunkSize returns the number of bytes to read from the start of the batch with header h.
func (c *collector) chunkSize(h *batch.Header) int {
	switch size := int(h.Size); {
	case size >= readAloneBytes:
		return size
	case h.End() <= c.from:
		return readAheadBytes
	default:
		return max(size, min(c.limit.Bytes-c.bytes, readAheadBytes))
	}
}

// consume processes the complete batches in buf, which was read at file position pos, and collects those that
// the read needs. It returns the number of bytes consumed.
func (c *collector) consume(buf []byte, pos int64) (int, error) {
	used := 0
	for len(buf)-used >= batch.HeaderSize && !c.full {
		at := pos + int64(used)
		h, err := batch.ParseHeader(buf[used:])
		if err != nil {
			return 0, corrupt(c.g.path, at, "%v", err)
		}
		size := int(h.Size)
		switch {
		case size > len(buf)-used:
			if used == 0 {
				return 0, corrupt(c.g.path, at, "batch size changed during the read")
			}
			return used, nil
		case c.exceedsLimit(&h):
			c.full = true
			return used, nil
		}
		if h.End() > c.from {
			if err := c.pick(&h, buf[used:used+size:used+size], at); err != nil {
				return 0, err
			}
		}
		used += size
	}
	return used, nil
}

func (c *collector) pick(h *batch.Header, b []byte, pos int64) error {
	switch {
	case len(c.out.List) > 0 && h.Base != c.next:
		return corrupt(c.g.path, pos, "batch starts at offset %d, expected %d", h.Base, c.next)
	case len(c.out.List) == 0 && h.Base > c.from:
		return corrupt(c.g.path, pos, "batch starts at offset %d, expected %d or lower", h.Base, c.from)
	}
	if _, err := batch.Check(b); err != nil {
		return corrupt(c.g.path, pos, "%v", err)
	}
	c.out.List, c.next, c.bytes = append(c.out.List, b), h.End(), c.bytes+len(b)
	c.full = c.bytes >= c.limit.Bytes || c.next >= c.from+ident.Offset(c.limit.Records)
	return nil
}

func readFull(f vfs.File, name string, pos, n int64) ([]byte, error) {
	b := make([]byte, n)
	return b, readInto(b, f, name, pos)
}

func readInto(b []byte, f vfs.File, name string, pos int64) error {
	got, err := f.ReadAt(b, pos)
	if got == len(b) {
		return nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		return corrupt(name, pos+int64(got), "the file is truncated, expected at least %d bytes", pos+int64(len(b)))
	}
	return unreadable(name, pos+int64(got), err)
}

func headerAt(f vfs.File, pos int64) (batch.Header, error) {
	var b [batch.HeaderSize]byte
	if n, err := f.ReadAt(b[:], pos); n < len(b) {
		return batch.Header{}, err
	}
	return batch.ParseHeader(b[:])
}

// walk calls fn for each batch header between file positions pos and end, until fn returns false. It reads in
// fixed-size windows and skips over larger payloads.
func (g *Segment) walk(f vfs.File, pos, end int64, fn func(h *batch.Header, pos int64) bool) error {
	const window = 256 << 10
	var buf []byte
	at := pos
	for pos < end {
		if pos < at || pos+batch.HeaderSize > at+int64(len(buf)) {
			n := min(window, end-pos)
			if n < batch.HeaderSize {
				return corrupt(g.path, pos, "batch header is truncated to %d bytes", n)
			}
			var err error
			if buf, err = readFull(f, g.path, pos, n); err != nil {
				return err
			}
			at = pos
		}
		h, err := batch.ParseHeader(buf[pos-at:])
		if err != nil {
			return corrupt(g.path, pos, "%v", err)
		}
		if !fn(&h, pos) {
			return nil
		}
		pos += int64(h.Size)
	}
	return nil
}

// recentEnds caches the file positions at which recent reads ended, so that sequential readers do not need the
// index.
type recentEnds struct {
	at   [16]indexEntry
	next int
}

func (r *recentEnds) find(from ident.Offset) (int64, bool) {
	if r == nil {
		return 0, false
	}
	for i := range r.at {
		if r.at[i].pos != 0 && r.at[i].offset == from {
			return r.at[i].pos, true
		}
	}
	return 0, false
}

func (g *Segment) noteEnd(next ident.Offset, pos int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ends == nil {
		g.ends = &recentEnds{}
	}
	if _, ok := g.ends.find(next); ok {
		return
	}
	g.ends.at[g.ends.next%len(g.ends.at)] = indexEntry{offset: next, pos: pos}
	g.ends.next++
}

// SeekTime returns the offset of the first record appended at or after t, or the durable end if there is none.
func (g *Segment) SeekTime(t ident.Timestamp) (ident.Offset, error) {
	info := g.Info()
	if info.Tail.Base == g.meta.Base || t > info.Tail.LastTime {
		return info.Tail.Base, nil
	}
	found := info.Tail.Base
	err := g.walkFromIndex(func(e indexEntry) bool { return e.time < t }, func(h *batch.Header) bool {
		if h.AppendTime < t {
			return true
		}
		found = h.Base
		return false
	})
	return found, err
}

// UserBefore returns the number of user records in the range before offset o of this segment.
func (g *Segment) UserBefore(o ident.Offset) (uint64, error) {
	info := g.Info()
	if o >= info.Tail.Base {
		return info.Tail.UserBefore, nil
	}
	users := info.UserBefore
	err := g.walkFromIndex(func(e indexEntry) bool { return e.offset <= o }, func(h *batch.Header) bool {
		if h.End() <= o {
			return true
		}
		users = h.UserBefore
		if h.UserRecords() > 0 && o > h.Base {
			users += uint64(o - h.Base)
		}
		return false
	})
	return users, err
}

// walkFromIndex calls fn for each durable batch header until fn returns false. It starts at the last index
// entry that satisfies the predicate.
func (g *Segment) walkFromIndex(before func(indexEntry) bool, fn func(h *batch.Header) bool) error {
	f, err := g.store.handles.get(g)
	if err != nil {
		return err
	}
	defer g.store.handles.put(g)
	entries, err := g.loadIndex(f)
	if err != nil {
		return err
	}
	g.mu.Lock()
	end := g.durable.length
	g.mu.Unlock()
	e := find(entries, g.meta.startEntry(), before)
	return g.walk(f, e.pos, end, func(h *batch.Header, _ int64) bool { return fn(h) })
}

// tipAt returns the segment's end position as it would be if the segment ended at the given offset. It returns
// ErrOutOfRange unless that offset is the start of a batch or the end of the durable data.
func (g *Segment) tipAt(o ident.Offset) (tip, error) {
	g.mu.Lock()
	durable := g.durable
	g.mu.Unlock()
	if o == durable.tail.Base {
		return durable, nil
	}
	t := g.meta.startTip()
	if o < g.meta.Base || o > durable.tail.Base {
		return tip{}, fmt.Errorf("%w: got offset %d, must be between %d and %d", ErrOutOfRange, o, g.meta.Base, durable.tail.Base)
	}
	f, err := g.store.handles.get(g)
	if err != nil {
		return tip{}, err
	}
	defer g.store.handles.put(g)
	found := false
	err = g.walk(f, headerSize, durable.length, func(h *batch.Header, pos int64) bool {
		if h.Base >= o {
			found = h.Base == o
			t.tail.Chain = h.Chain
			return false
		}
		t.length = pos + int64(h.Size)
		t.tail = Tail{Base: h.End(), UserBefore: h.UserBefore + h.UserRecords(), LastTime: h.AppendTime}
		if t.first == 0 {
			t.first = h.AppendTime
		}
		return true
	})
	if err == nil && !found {
		err = fmt.Errorf("%w: offset %d is not a batch boundary", ErrOutOfRange, o)
	}
	return t, err
}
