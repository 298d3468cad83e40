package kv

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// valueCache caches recently written or read values. Each is stored with a valueID that identifies one
// immutable record, so entries never need to be invalidated.
//
// Values are appended to chunks, and the oldest chunk is evicted first. A value that is read shortly before its
// eviction is appended again. A hash table points to the newest value of each key. Neither the chunks nor the
// table contain pointers: with a Go map, allocation and garbage collection accounted for a third of the cost of
// a write.
//
// The cache grows with the keys, not with the writes: while overwritten values take more than half of it, the live
// values of the oldest chunk are moved to the newest, and the oldest is dropped.
//
// A hit takes no lock. An entry is complete before a slot points to it, and never changes afterwards.
type valueCache struct {
	limit int64
	// maxEntryBytes is the size above which a value is not cached.
	maxEntryBytes int64
	// reclaimBytes is the size below which overwritten values are not worth reclaiming.
	reclaimBytes int64
	// published is a copy of the directory, which is replaced when the table grows or a chunk is added.
	published  atomic.Pointer[directory]
	nearlyFull atomic.Bool
	// The padding keeps writes to the following fields out of the CPU cache line that readers use.
	_ [cacheLine]byte

	mu sync.Mutex
	directory
	// chunks are append-only, so readers can keep a value without copying it.
	chunks []chunk
	// bytes is the memory of the chunks and the table.
	bytes int64
	// live is the number and total size of the cached values that have not been overwritten or evicted.
	live usage
}

// directory finds the entries of a valueCache. A copy remains safe to use, but may miss entries.
type directory struct {
	buckets []bucket
	// memory has the whole capacity of each chunk, or nil once that is evicted. dropped is the number of evicted chunks
	// before the first.
	memory  []atomic.Pointer[[]byte]
	dropped uint32
}

// chunk is a sequence of entries. An entry is a header and a value, and is live while the table points to it.
type chunk struct {
	entries []byte
	live    usage
}

// usage is the number and total size of a set of cached values.
type usage struct{ count, bytes int }

func (u *usage) add(count, bytes int) { u.count, u.bytes = u.count+count, u.bytes+bytes }

// valueID identifies a record by topic, key position and version, and stays valid when compaction moves the
// record. Two keys with the same position are always in the same range, so they never share a version.
type valueID [4]uint64

func valueIDOf(t *topics.Topic, key ident.Position, v keyindex.Version) valueID {
	// Topic IDs are random, so their first 8 bytes are enough to tell them apart.
	topic := t.ID()
	return valueID{binary.LittleEndian.Uint64(topic[:]), uint64(key), uint64(v.Epoch), uint64(v.Offset)}
}

// bucket is a hash bucket that fills one CPU cache line. A new key replaces the slot with the oldest value.
type bucket [8]cell

// cell holds a slot.
type cell struct{ bits atomic.Uint64 }

func (c *cell) load() slot {
	bits := c.bits.Load()
	return slot{chunk: uint32(bits >> 32), offset: uint16(bits >> 16), tag: uint16(bits)}
}

func (c *cell) store(s slot) {
	c.bits.Store(uint64(s.chunk)<<32 | uint64(s.offset)<<16 | uint64(s.tag))
}

// slot is the location of a cached value.
type slot struct {
	chunk  uint32 // the chunk that holds the value, numbered from 1; 0 means that the slot is empty
	offset uint16
	tag    uint16 // 16 bits of the key's hash
}

const (
	cacheLine  = 64
	chunkBytes = 1 << 16
	// valueHeaderBytes is the size of the header before each value: ID (32 bytes), expiry (8), write time (8)
	// and length (4).
	valueHeaderBytes = 52
	// bucketBytes limits the hash table to one bucket for this many bytes of cache capacity. The table thus
	// takes at most one sixteenth of the cache's memory.
	bucketBytes = 1 << 10
	// The table starts with minBuckets, and doubles when it has more than keysPerBucket keys in an average bucket.
	minBuckets    = 1 << 8
	keysPerBucket = 2
)

// entryAt returns the entry at the start of b, with its ID.
func entryAt(b []byte) (valueID, []byte) {
	le := binary.LittleEndian
	return valueID{le.Uint64(b), le.Uint64(b[8:]), le.Uint64(b[16:]), le.Uint64(b[24:])}, b[:valueHeaderBytes+le.Uint32(b[48:])]
}

// chunkOf returns the chunk that a slot points into, or nil if the slot is empty or the chunk has been evicted.
func (c *valueCache) chunkOf(s slot) *chunk {
	if s.chunk <= c.dropped {
		return nil
	}
	return &c.chunks[s.chunk-c.dropped-1]
}

// entriesAt returns the bytes from the entry that a slot points to until the end of its chunk, or nil.
func (d *directory) entriesAt(s slot) []byte {
	if s.chunk <= d.dropped || int(s.chunk-d.dropped) > len(d.memory) {
		return nil
	}
	if memory := d.memory[s.chunk-d.dropped-1].Load(); memory != nil {
		return (*memory)[s.offset:]
	}
	return nil
}

// find returns the hash table cell of a key or, if it has none, the cell that inserting the key would
// overwrite.
func (d *directory) find(id valueID) *cell {
	b, tag := d.bucket(id)
	return b.find(tag)
}

func (d *directory) bucket(id valueID) (*bucket, uint16) {
	hash := id.hash()
	return &d.buckets[hash>>32*uint64(len(d.buckets))>>32], uint16(hash >> 16)
}

// hash returns a hash of the topic and the key. It mixes the bits, since the keys of a range share their high bits.
func (id valueID) hash() uint64 { return (id[0] + id[1]) * 0x9e3779b97f4a7c15 }

func (b *bucket) find(tag uint16) *cell {
	oldest, number := &b[0], uint32(math.MaxUint32)
	for i := range b {
		if s := b[i].load(); s.tag == tag {
			return &b[i]
		} else if s.chunk < number {
			oldest, number = &b[i], s.chunk
		}
	}
	return oldest
}

// lookUp returns the entry of a record, or nil, and whether it is in the oldest quarter of the chunks.
func (d *directory) lookUp(id valueID) (entry []byte, old bool) {
	s := d.find(id).load()
	if entries := d.entriesAt(s); entries != nil {
		if stored, entry := entryAt(entries); stored == id {
			return entry, int(s.chunk-d.dropped) <= len(d.memory)/4
		}
	}
	return nil, false
}

// get fills in v from the cache and reports whether the value was found. v.Bytes must not be modified.
func (c *valueCache) get(id valueID, v *cache.Value) bool {
	d := c.published.Load()
	if d == nil {
		return false
	}
	entry, old := d.lookUp(id)
	if entry == nil || old && c.nearlyFull.Load() {
		if entry = c.getAndKeep(id); entry == nil {
			return false
		}
	}
	le := binary.LittleEndian
	v.Found, v.Expiry, v.Written = true, ident.Timestamp(le.Uint64(entry[32:])), ident.Timestamp(le.Uint64(entry[40:]))
	v.Bytes = slices.Clip(entry[valueHeaderBytes:])
	return true
}

// getAndKeep returns the entry of a record, even while a writer is moving it. If the entry is about to be evicted, it is
// copied to the newest chunk.
func (c *valueCache) getAndKeep(id valueID) []byte {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, old := c.lookUp(id)
	if old && c.nearlyFull.Load() {
		c.add(id, entry, nil)
	}
	return entry
}

// put adds a copy of a value, unless it is too large.
func (c *valueCache) put(id valueID, v *cache.Value) {
	size := valueHeaderBytes + len(v.Bytes)
	if int64(size) > c.maxEntryBytes {
		return
	}
	header, le := make([]byte, 0, valueHeaderBytes), binary.LittleEndian
	for _, n := range id {
		header = le.AppendUint64(header, n)
	}
	header = le.AppendUint32(le.AppendUint64(le.AppendUint64(header, uint64(v.Expiry)), uint64(v.Written)), uint32(len(v.Bytes)))
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.buckets == nil || c.dropped > math.MaxUint32/2 {
		c.directory, c.chunks, c.bytes, c.live = directory{}, nil, 0, usage{}
		c.growTable()
	}
	// Free space taken by overwritten values, scanning up to four times the size of the new value. Values that
	// are still current are only moved, not freed, so scanning less would not keep up with the writes.
	for budget := 4 * size; budget > 0 && c.mostlyOverwritten(); {
		budget -= c.reclaimOldest()
	}
	if c.live.count > keysPerBucket*len(c.buckets) {
		c.growTable()
	}
	c.add(id, header, v.Bytes)
}

// add stores head and tail as the newest entry of a key.
func (c *valueCache) add(id valueID, head, tail []byte) {
	size := len(head) + len(tail)
	if n := len(c.chunks); n == 0 || len(c.chunks[n-1].entries)+size > cap(c.chunks[n-1].entries) {
		c.addChunk(size)
	}
	last := &c.chunks[len(c.chunks)-1]
	start := len(last.entries)
	last.entries = append(append(last.entries, head...), tail...)
	last.live.add(1, size)
	c.live.add(1, size)
	in, tag := c.bucket(id)
	c.replace(in.find(tag), slot{chunk: c.dropped + uint32(len(c.chunks)), offset: uint16(start), tag: tag})
}

// addChunk adds a chunk with room for an entry of the given size, and evicts the chunks that exceed the limit.
func (c *valueCache) addChunk(size int) {
	capacity := int(min(chunkBytes, c.limit/8))
	// Give a large value a chunk of exactly its size, so that no space is wasted.
	if size > capacity/4 {
		capacity = size
	}
	memory := make([]byte, capacity)
	c.chunks, c.memory = append(c.chunks, chunk{entries: memory[:0]}), append(c.memory, atomic.Pointer[[]byte]{})
	c.memory[len(c.memory)-1].Store(&memory)
	for c.bytes += int64(capacity); c.bytes > c.limit; {
		c.dropOldest()
	}
	c.publish()
}

func (c *valueCache) publish() {
	c.published.Store(new(c.directory))
	c.nearlyFull.Store(c.bytes > c.limit*3/4)
}

// replace overwrites a hash table slot, and stops counting the value that it pointed to as in use.
func (c *valueCache) replace(at *cell, with slot) {
	old := at.load()
	if in := c.chunkOf(old); in != nil {
		_, entry := entryAt(in.entries[old.offset:])
		in.live.add(-1, -len(entry))
		c.live.add(-1, -len(entry))
	}
	at.store(with)
}

func (c *valueCache) dropOldest() {
	oldest := c.chunks[0]
	c.bytes -= int64(cap(oldest.entries))
	c.live.add(-oldest.live.count, -oldest.live.bytes)
	c.chunks[0], c.chunks = chunk{}, c.chunks[1:]
	c.memory[0].Store(nil)
	c.memory = c.memory[1:]
	c.dropped++
}

// mostlyOverwritten reports whether overwritten values take more than half of the cache's storage.
func (c *valueCache) mostlyOverwritten() bool {
	return len(c.chunks) > 1 && c.bytes-c.tableBytes() > 2*int64(c.live.bytes)+c.reclaimBytes
}

// reclaimOldest frees the cache's oldest chunk of memory and returns its size. The values in it that are still
// current move to the newest chunk.
func (c *valueCache) reclaimOldest() int {
	oldest := c.chunks[0]
	c.dropOldest()
	number := c.dropped
	for at := 0; oldest.live.count > 0 && at < len(oldest.entries); {
		id, entry := entryAt(oldest.entries[at:])
		if s := c.find(id).load(); s.chunk == number && int(s.offset) == at {
			c.add(id, entry, nil)
			oldest.live.count--
		}
		at += len(entry)
	}
	return cap(oldest.entries)
}

// growTable doubles the table, unless it has reached its largest size.
func (c *valueCache) growTable() {
	old := c.buckets
	n := int(min(int64(max(2*len(old), minBuckets)), c.limit/bucketBytes+1))
	if n == len(old) {
		return
	}
	c.bytes -= c.tableBytes()
	c.buckets = make([]bucket, n)
	c.bytes += c.tableBytes()
	for i := range old {
		for j := range old[i] {
			s := old[i][j].load()
			if in := c.chunkOf(s); in != nil {
				id, _ := entryAt(in.entries[s.offset:])
				c.replace(c.find(id), s)
			}
		}
	}
	c.publish()
}

func (c *valueCache) tableBytes() int64 { return int64(len(c.buckets)) * cacheLine }
