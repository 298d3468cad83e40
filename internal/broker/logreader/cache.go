package logreader

import (
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/history"
	"github.com/quirelog/quire/internal/storage"
)

// Cache holds the broker-wide read caches: the key maps of segments, the bounds of their record times, the unpacked
// batches that several readers share, and the reader of the bucket. It is safe for concurrent use.
//
// A key map lets a read of one key skip most of a segment, in topics with a key index. A leader builds the maps
// while it appends or recovers, and other brokers build them when they first read a segment. At the size limit
// the least recently used map is evicted, to be rebuilt by a later read.
type Cache struct {
	limit  int64
	times  *timeCache
	shared sharedBatchCache
	bucket Bucket // nil if the broker has none

	mu    sync.Mutex
	maps  map[ident.SegmentID]*segmentMap
	bytes int64
	clock uint64
}

// CacheConfig configures a Cache.
type CacheConfig struct {
	// HistoryBytes limits the key maps, the per-segment indexes of where each key may occur, together with the
	// bounds of record times, which may take a quarter of it.
	HistoryBytes int64
	// SharedBytes limits the batches that readers share. 0 selects the default.
	SharedBytes int64
	// Bucket is nil if the broker has none.
	Bucket Bucket
}

// NewCache returns an empty Cache.
func NewCache(cfg CacheConfig) *Cache {
	h := &Cache{limit: cfg.HistoryBytes, times: newTimeCache(cfg.HistoryBytes / 4), bucket: cfg.Bucket}
	h.shared.limit = int(cfg.SharedBytes)
	return h
}

// PositionBytes returns the memory used by the cached indexes of where each key or time may occur in a segment.
func (h *Cache) PositionBytes() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.bytes + h.times.size()
}

// SharedBytes returns the size of the cached batches.
func (h *Cache) SharedBytes() int64 {
	h.shared.mu.Lock()
	defer h.shared.mu.Unlock()
	return int64(h.shared.bytes)
}

type segmentMap struct {
	used uint64 // Cache.clock at last use; used and size are protected by Cache.mu
	size int64

	mu sync.Mutex
	*history.Map
}

// getOrCreate returns a segment's key map (the index of where each key may occur in it), and marks it as
// recently used. A missing map is created empty, starting at the given offset.
func (h *Cache) getOrCreate(id ident.SegmentID, base ident.Offset) *segmentMap {
	h.mu.Lock()
	defer h.mu.Unlock()
	m := h.maps[id]
	if m == nil {
		m = &segmentMap{Map: history.NewMap(base)}
		if h.maps == nil {
			h.maps = map[ident.SegmentID]*segmentMap{}
		}
		h.maps[id] = m
	}
	h.clock++
	m.used = h.clock
	return m
}

// Begin creates an empty key map (the index of where each key may occur) for a new segment, so that Append can
// extend it.
func (h *Cache) Begin(id ident.SegmentID, base ident.Offset) { h.getOrCreate(id, base) }

// Append adds the keys of a newly appended batch to the segment's in-memory index of keys. It does nothing if
// that index is not cached.
func (h *Cache) Append(id ident.SegmentID, b []byte) error {
	h.mu.Lock()
	m := h.maps[id]
	if m != nil {
		h.clock++
		m.used = h.clock
	}
	h.mu.Unlock()
	if m == nil {
		return nil
	}
	return h.add(id, m, b)
}

// add adds batches to a segment's in-memory index of keys, and evicts other indexes if the cache is over its
// limit. A batch is ignored unless it directly follows the last one indexed.
func (h *Cache) add(id ident.SegmentID, m *segmentMap, batches ...[]byte) error {
	size, err := m.add(batches)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.maps[id] != m {
		return err
	}
	h.bytes += size - m.size
	m.size = size
	for limit := h.limit - h.times.size(); h.bytes > limit && len(h.maps) > 1; {
		h.evictOldest()
	}
	return err
}

// mapReaders holds the readers for segmentMap.add. A reader in each map would keep the segment's last batch in memory.
var mapReaders = sync.Pool{New: func() any { return new(batch.Reader) }}

func (m *segmentMap) add(batches [][]byte) (size int64, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := mapReaders.Get().(*batch.Reader)
	defer mapReaders.Put(r)
	for _, b := range batches {
		var head batch.Header
		if head, err = batch.ParseHeader(b); err == nil && head.Base == m.End() {
			if err = r.Reset(b); err == nil {
				err = m.Add(r)
			}
		}
		if err != nil {
			break
		}
	}
	return int64(m.Size()), err
}

// evictOldest removes the least recently used of the per-segment key indexes. The caller must hold h.mu.
func (h *Cache) evictOldest() {
	var least ident.SegmentID
	for id, m := range h.maps {
		if old := h.maps[least]; old == nil || m.used < old.used {
			least = id
		}
	}
	h.bytes -= h.maps[least].size
	delete(h.maps, least)
}

// Drop frees the key map of a deleted segment.
func (h *Cache) Drop(id ident.SegmentID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if m := h.maps[id]; m != nil {
		h.bytes -= m.size
		delete(h.maps, id)
	}
}

// Cut rolls back a segment's in-memory index of keys after the log was truncated at the given offset.
func (h *Cache) Cut(id ident.SegmentID, from ident.Offset) {
	h.mu.Lock()
	m := h.maps[id]
	h.mu.Unlock()
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.Truncate(from)
	}
}

// indexedKey returns the keyspace position (the hash) of the key that a filter selects. It returns nil unless
// the filter selects exactly one key and the topic has a key index.
func (l *Log) indexedKey(f Filter) *ident.Position {
	if f.Key == nil || !l.info().Settings.KeyIndex {
		return nil
	}
	at := keyspace.PositionOf(f.Key)
	return &at
}

// readOrSkip reads the batches at the given location. If a single key is being read and the segment's index of
// keys shows that it is not there, readOrSkip reads nothing. It then advances the location to the next offset
// that may have the key, and returns moved as true.
func (l *Log) readOrSkip(cr *catalog.Range, s *readResult, at *cursors.Place, limit storage.Limit) (list storage.Batches, moved bool, err error) {
	open, ok := cr.Find(at.Offset)
	if s.indexedKey == nil || !ok {
		read, err := l.segments.readRange(cr, at.Offset, limit, s.isolation)
		s.scanned += read.aborted
		return read.Batches, false, err
	}
	m, end := l.cache.getOrCreate(open.ID, open.Base), l.segments.Segment(cr, &open).End
	m.mu.Lock()
	to, more := m.Next(history.Point{Offset: at.Offset, Hidden: at.Hidden}, end, *s.indexedKey)
	if to.Offset < m.End() {
		limit.Bytes = min(limit.Bytes, history.BlockBytes)
	}
	m.mu.Unlock()
	if to.Offset > at.Offset || more {
		s.advanced += uint64(to.Offset - at.Offset)
		at.Epoch, at.Offset, at.Hidden = open.Epoch, to.Offset, to.Hidden
		return list, true, nil
	}
	if list, err = l.segments.ReadRange(cr, at.Offset, limit); err == nil {
		err = l.cache.add(open.ID, m, list.List...)
	}
	return list, false, err
}
