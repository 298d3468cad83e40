package storage

import (
	"hash/crc32"
	"io"
	"sort"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// indexSpacing is the minimum distance in bytes between two entries of a segment's sparse index. Each entry
// takes 32 bytes of memory.
const indexSpacing = 128 << 10

// indexEntry maps a batch's first offset, append time and count of preceding user records to its position in
// the segment file.
type indexEntry struct {
	offset ident.Offset
	user   uint64
	time   ident.Timestamp
	pos    int64
}

// index is the sparse index of a segment. It is cached in an .idx file next to the segment; entries that are
// missing or invalid there are rebuilt by scanning the batch headers.
type index struct {
	entries []indexEntry
	// whole is set if the entries start at the beginning of the segment. For a segment written by an earlier
	// process, it is false until loadIndex runs.
	whole bool
	saved int
}

// add is called for each batch that becomes readable, with the batch's position and append time. It adds an
// index entry for the batch if at least indexSpacing bytes have been written since the previous entry.
func (x *index) add(at *tip, t ident.Timestamp) {
	if n := len(x.entries); n > 0 && at.length-x.entries[n-1].pos < indexSpacing {
		return
	}
	x.entries = append(x.entries, indexEntry{at.tail.Base, at.tail.UserBefore, t, at.length})
}

func (x *index) truncate(to ident.Offset) {
	n := sort.Search(len(x.entries), func(i int) bool { return x.entries[i].offset >= to })
	x.entries = x.entries[:n]
	x.saved = min(x.saved, n)
}

// find returns the last index entry that satisfies the predicate. If none does, it returns the given entry for
// the start of the segment.
func find(entries []indexEntry, start indexEntry, before func(indexEntry) bool) indexEntry {
	n := sort.Search(len(entries), func(i int) bool { return !before(entries[i]) })
	if n == 0 {
		return start
	}
	return entries[n-1]
}

func (m *Meta) startEntry() indexEntry {
	return indexEntry{offset: m.Base, user: m.UserBefore, time: m.NotBefore, pos: headerSize}
}

// loadIndex returns the complete index. If it is not in memory, loadIndex reads the index file and scans the
// batch headers that the file does not cover.
func (g *Segment) loadIndex(f vfs.File) ([]indexEntry, error) {
	g.mu.Lock()
	entries, whole, end, cuts := g.index.entries, g.index.whole, g.durable.length, g.truncations
	g.mu.Unlock()
	if whole {
		return entries, nil
	}
	known := g.readIndex(end)
	if len(entries) > 0 {
		end = entries[0].pos
		for len(known) > 0 && known[len(known)-1].pos >= end {
			known = known[:len(known)-1]
		}
	}
	saved := len(known)
	from := g.meta.startEntry()
	if saved > 0 {
		from = known[saved-1]
		if h, err := headerAt(f, from.pos); err != nil || h.Base != from.offset || h.UserBefore != from.user {
			known, saved, from = nil, 0, g.meta.startEntry()
		}
	}
	last := from.pos
	if saved == 0 {
		last = -indexSpacing
	}
	err := g.walk(f, from.pos, end, func(h *batch.Header, pos int64) bool {
		if pos-last >= indexSpacing {
			known = append(known, indexEntry{h.Base, h.UserBefore, h.AppendTime, pos})
			last = pos
		}
		return true
	})
	if err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.index.whole || g.truncations != cuts {
		return known, nil
	}
	// The loaded entries cover the older batches. Keep the entries for newer batches, which exist only in
	// memory, after them.
	g.index = index{entries: append(known, g.index.entries...), whole: true, saved: saved}
	return g.index.entries, nil
}

func (g *Segment) dropIndex() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sealed {
		g.index = index{}
	}
}

const indexEntrySize = 4*8 + 4

func (g *Segment) indexPath() string { return g.store.path(g.path + ".idx") }

// readIndex returns the valid leading entries of the index file, up to the given position in the segment.
func (g *Segment) readIndex(end int64) []indexEntry {
	f, err := g.store.fs.Open(g.indexPath())
	if err != nil {
		return nil
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		return nil
	}
	var entries []indexEntry
	last := int64(-1)
	for ; len(b) >= indexEntrySize; b = b[indexEntrySize:] {
		body := b[:indexEntrySize-4]
		if crc32.Update(uint32(g.instance), castagnoli, body) != le.Uint32(b[len(body):]) {
			break
		}
		d := decoder{b: body}
		e := indexEntry{ident.Offset(d.u64()), d.u64(), ident.Timestamp(d.u64()), int64(d.u64())}
		if e.pos <= last || e.pos >= end || e.pos < headerSize {
			break
		}
		entries, last = append(entries, e), e.pos
	}
	return entries
}

// saveEvery is the number of new entries, covering about 1 MiB of the segment, that justifies writing the index
// file. A smaller segment has no index file, because scanning its headers is as fast as opening one.
const saveEvery = 8

// saveIndex appends the unsaved entries to the index file if there are at least saveEvery. Errors are ignored:
// the file is only a cache, and the next call retries.
func (g *Segment) saveIndex() {
	g.mu.Lock()
	at := g.index.saved
	if !g.index.whole || len(g.index.entries)-at < saveEvery {
		g.mu.Unlock()
		return
	}
	var e encoder
	for _, x := range g.index.entries[at:] {
		begin := len(e.b)
		e.u64(uint64(x.offset))
		e.u64(x.user)
		e.u64(uint64(x.time))
		e.u64(uint64(x.pos))
		e.u32(crc32.Update(uint32(g.instance), castagnoli, e.b[begin:]))
	}
	n := len(g.index.entries)
	g.mu.Unlock()
	f, err := g.store.fs.OpenReadWrite(g.indexPath(), vfs.WriteCategoryUnspecified)
	if err != nil {
		return
	}
	_, err = f.WriteAt(e.b, int64(at)*indexEntrySize)
	cerr := f.Close()
	if g.removed.Load() { // the segment was deleted meanwhile, so this call may have recreated the file
		g.store.remover.remove(g.path + ".idx")
	}
	if err != nil || cerr != nil {
		return
	}
	g.mu.Lock()
	g.index.saved = max(g.index.saved, min(n, len(g.index.entries)))
	g.mu.Unlock()
}
