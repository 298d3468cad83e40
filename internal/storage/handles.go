package storage

import (
	"container/list"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/status"
)

// handleCache is an LRU cache of open segment files. Files in use are never closed. Above the soft limit
// (Config.OpenFiles), idle files are closed unless they have unsynced data. At the hard limit
// (Config.FileLimit), the writer must sync idle files so that they can be closed too.
type handleCache struct {
	s                *Store
	limit, hardLimit int

	mu   sync.Mutex
	open map[*Segment]*handle
	idle *list.List // of *Segment, least recently used first
}

type handle struct {
	f    segmentFile
	uses int
	elem *list.Element
	// gone is set if the segment was deleted while the file was in use.
	gone bool
}

// errSegmentRemoved is returned instead of opening a deleted segment's file, which would recreate it.
var errSegmentRemoved = fmt.Errorf("the segment was deleted: %w", ErrOutOfRange)

func newHandleCache(s *Store, limit, most int) *handleCache {
	return &handleCache{s: s, limit: limit, hardLimit: most, open: map[*Segment]*handle{}, idle: list.New()}
}

// get returns the file of g and keeps it open until put is called. It creates the file if the segment has never
// been written.
func (h *handleCache) get(g *Segment) (*segmentFile, error) { return h.getWithin(g, math.MaxInt) }

// errTooManyOpen means that dirty files must be synced and closed before another file is opened.
var errTooManyOpen = errors.New("too many segment files are open")

// getWithin is like get, but returns errTooManyOpen if the number of open files would exceed the given limit.
func (h *handleCache) getWithin(g *Segment, most int) (*segmentFile, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if o := h.open[g]; o != nil {
		if o.elem != nil {
			h.idle.Remove(o.elem)
			o.elem = nil
		}
		o.uses++
		return &o.f, nil
	}
	if g.removed.Load() {
		return nil, errSegmentRemoved
	}
	if h.closeIdle(len(h.open) - h.limit + 1); len(h.open) >= h.limit {
		h.s.cfg.Observer.Limit("open_files")
	}
	if len(h.open) >= most {
		return nil, errTooManyOpen
	}
	f, err := h.s.fs.OpenReadWrite(h.s.path(g.path), vfs.WriteCategoryUnspecified)
	if syserr.IsExhausted(err) && h.closeIdle(spareFiles) > 0 {
		f, err = h.s.fs.OpenReadWrite(h.s.path(g.path), vfs.WriteCategoryUnspecified)
	}
	if syserr.IsExhausted(err) {
		return nil, status.New(status.LimitReached, "open %s: %w", g.path, err)
	}
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", g.path, err)
	}
	o := &handle{f: segmentFile{File: f, total: &h.s.behind.bytes}, uses: 1}
	h.open[g] = o
	return &o.f, nil
}

// spareFiles is the number of idle files to close when the process runs out of descriptors: one for the caller,
// and the rest for other uses such as connections.
const spareFiles = 8

func (h *handleCache) put(g *Segment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := h.open[g]
	if o == nil {
		return // the store has been closed
	}
	if o.uses--; o.uses > 0 {
		return
	}
	if o.gone {
		_ = o.f.Close()
		delete(h.open, g)
		return
	}
	o.elem = h.idle.PushBack(g)
}

// maxIdleScan limits how many idle files one search of the LRU list examines.
const maxIdleScan = 64

// closeIdle closes up to n idle files and returns the number closed. Dirty files stay open, because closing the
// descriptor would lose their deferred batches and could lose a writeback error. The caller must hold h.mu.
func (h *handleCache) closeIdle(n int) (closed int) {
	e := h.idle.Front()
	for look := 0; e != nil && look < maxIdleScan && closed < n; look++ {
		g, next := e.Value.(*Segment), e.Next()
		if g.dirtyFrom.Load() == 0 {
			_ = h.open[g].f.Close()
			h.idle.Remove(e)
			delete(h.open, g)
			g.dropIndex()
			closed++
		}
		e = next
	}
	return closed
}

// dirtyIdle returns the least recently used idle segments whose files must be synced before they can be closed.
func (h *handleCache) dirtyIdle() (dirty []*Segment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	e := h.idle.Front()
	for look := 0; e != nil && look < maxIdleScan; look++ {
		if g := e.Value.(*Segment); g.dirtyFrom.Load() != 0 {
			dirty = append(dirty, g)
		}
		e = e.Next()
	}
	return dirty
}

// withDeferred returns, in creation order, the segments whose files have deferred batches.
func (h *handleCache) withDeferred() (segments []*Segment) {
	h.mu.Lock()
	for g, o := range h.open {
		if o.f.bytes.Load() > 0 {
			segments = append(segments, g)
		}
	}
	h.mu.Unlock()
	slices.SortFunc(segments, byCreation)
	return segments
}

// drop closes the file of the deleted segment g, either now or when its last user calls put.
func (h *handleCache) drop(g *Segment) {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := h.open[g]
	if o == nil {
		return
	}
	if o.uses > 0 {
		o.gone = true
		return
	}
	_ = o.f.Close()
	h.idle.Remove(o.elem)
	delete(h.open, g)
}

func (h *handleCache) close() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	var first error
	for g, o := range h.open {
		if err := o.f.Close(); err != nil && first == nil {
			first = err
		}
		delete(h.open, g)
	}
	h.idle.Init()
	return first
}
