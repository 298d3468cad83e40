package kv

import (
	"encoding/binary"
	"math"
	"runtime"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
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
type valueCache struct {
	limit int64

	mu      sync.Mutex
	buckets []bucket
	// chunks are append-only, so readers can keep a value without copying it. dropped is the number of evicted
	// chunks.
	chunks  []chunk
	dropped uint32
	// bytes is the memory of the chunks and the table.
	bytes int64
	// live is the number and total size of the cached values that have not been overwritten or evicted.
	live usage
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
type bucket [8]slot

// slot is the location of a cached value.
type slot struct {
	chunk  uint32 // the chunk that holds the value, numbered from 1; 0 means that the slot is empty
	offset uint16
	tag    uint16 // 16 bits of the key's hash
}

const (
	chunkBytes = 1 << 16
	// valueHeaderBytes is the size of the header before each value: ID (32 bytes), expiry (8), write time (8)
	// and length (4).
	valueHeaderBytes = 52
	// bucketBytes limits the hash table to one bucket for this many bytes of cache capacity. The table thus
	// takes at most one sixteenth of the cache's memory.
	bucketBytes = 1 << 10
	// The table starts with minBuckets, and doubles when it has more than keysPerBucket keys in an average bucket.
	minBuckets    = 1 << 10
	keysPerBucket = 2
	// minReclaimBytes is the size below which overwritten values are not worth reclaiming.
	minReclaimBytes = 4 << 20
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

// find returns the hash table slot of a key or, if it has none, the slot that inserting the key would
// overwrite.
func (c *valueCache) find(id valueID) *slot {
	b, tag := c.bucket(id)
	return b.find(tag)
}

func (c *valueCache) bucket(id valueID) (*bucket, uint16) {
	if c.buckets == nil || c.dropped > math.MaxUint32/2 {
		c.buckets, c.chunks, c.dropped, c.bytes, c.live = nil, nil, 0, 0, usage{}
		c.growTable()
	}
	hash := (id[0] + id[1]) * 0x9e3779b97f4a7c15 // mix the bits, since the keys of a range share their high bits
	return &c.buckets[hash>>32*uint64(len(c.buckets))>>32], uint16(hash >> 16)
}

func (b *bucket) find(tag uint16) *slot {
	oldest := &b[0]
	for i := range b {
		if s := &b[i]; s.tag == tag {
			return s
		} else if s.chunk < oldest.chunk {
			oldest = s
		}
	}
	return oldest
}

// get fills in v from the cache and reports whether the value was found. v.Bytes must not be modified.
func (c *valueCache) get(id valueID, v *cache.Value) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := *c.find(id)
	in := c.chunkOf(s)
	if in == nil {
		return false
	}
	stored, b := entryAt(in.entries[s.offset:])
	if stored != id {
		return false
	}
	le := binary.LittleEndian
	v.Found, v.Expiry, v.Written = true, ident.Timestamp(le.Uint64(b[32:])), ident.Timestamp(le.Uint64(b[40:]))
	v.Bytes = slices.Clip(b[valueHeaderBytes:])
	if c.bytes > c.limit*3/4 && int(s.chunk-c.dropped) <= len(c.chunks)/4 { // about to be evicted, so move it to the newest chunk
		copy(c.allocate(id, len(b)), b)
	}
	return true
}

// prefetch loads the buckets and then the entries of up to keyindex.PrefetchKeys keys into the CPU cache, so that
// their memory latencies overlap.
func (c *valueCache) prefetch(t *topics.Topic, keys []Lookup) {
	var buckets [keyindex.PrefetchKeys]*bucket
	var tags [keyindex.PrefetchKeys]uint16
	var entries [keyindex.PrefetchKeys][]byte
	var sum byte
	n := min(len(keys), len(buckets))
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range n {
		buckets[i], tags[i] = c.bucket(valueIDOf(t, keyspace.PositionOf(keys[i].Key), keyindex.Version{}))
	}
	for _, b := range buckets[:n] {
		sum += byte(b[0].tag)
	}
	for i, b := range buckets[:n] {
		if s := *b.find(tags[i]); c.chunkOf(s) != nil {
			entries[i] = c.chunkOf(s).entries[s.offset:]
		}
	}
	const cacheLine, prefetchBytes = 64, 320
	for at := 0; at < prefetchBytes; at += cacheLine {
		for _, entry := range entries[:n] {
			if at < len(entry) {
				sum += entry[at]
			}
		}
	}
	runtime.KeepAlive(sum)
}

// put adds a copy of a value, unless it is larger than an eighth of the cache.
func (c *valueCache) put(id valueID, v *cache.Value) {
	size := valueHeaderBytes + len(v.Bytes)
	if int64(size) > c.limit/8 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// Free space taken by overwritten values, scanning up to four times the size of the new value. Values that
	// are still current are only moved, not freed, so scanning less would not keep up with the writes.
	for budget := 4 * size; budget > 0 && c.mostlyOverwritten(); {
		budget -= c.reclaimOldest()
	}
	if c.live.count > keysPerBucket*len(c.buckets) {
		c.growTable()
	}
	b, le := c.allocate(id, size)[:0], binary.LittleEndian
	for _, n := range id {
		b = le.AppendUint64(b, n)
	}
	b = le.AppendUint64(le.AppendUint64(b, uint64(v.Expiry)), uint64(v.Written))
	copy(le.AppendUint32(b, uint32(len(v.Bytes)))[valueHeaderBytes:size], v.Bytes)
}

// allocate makes room for the newest entry of a key, and returns it for the caller to fill.
func (c *valueCache) allocate(id valueID, size int) []byte {
	in, tag := c.bucket(id)
	if n := len(c.chunks); n == 0 || len(c.chunks[n-1].entries)+size > cap(c.chunks[n-1].entries) {
		capacity := int(min(chunkBytes, c.limit/8))
		// Give a large value a chunk of exactly its size, so that no space is wasted.
		if size > capacity/4 {
			capacity = size
		}
		c.chunks = append(c.chunks, chunk{entries: make([]byte, 0, capacity)})
		for c.bytes += int64(capacity); c.bytes > c.limit; {
			c.dropOldest()
		}
	}
	last := &c.chunks[len(c.chunks)-1]
	start := len(last.entries)
	c.replace(in.find(tag), slot{chunk: c.dropped + uint32(len(c.chunks)), offset: uint16(start), tag: tag})
	last.entries = last.entries[:start+size]
	last.live.add(1, size)
	c.live.add(1, size)
	return last.entries[start:]
}

// replace overwrites a hash table slot, and stops counting the value that it pointed to as in use.
func (c *valueCache) replace(old *slot, with slot) {
	if in := c.chunkOf(*old); in != nil {
		_, entry := entryAt(in.entries[old.offset:])
		in.live.add(-1, -len(entry))
		c.live.add(-1, -len(entry))
	}
	*old = with
}

func (c *valueCache) dropOldest() {
	oldest := c.chunks[0]
	c.bytes -= int64(cap(oldest.entries))
	c.live.add(-oldest.live.count, -oldest.live.bytes)
	c.chunks[0], c.chunks = chunk{}, c.chunks[1:]
	c.dropped++
}

// mostlyOverwritten reports whether overwritten values take more than half of the cache's storage.
func (c *valueCache) mostlyOverwritten() bool {
	return len(c.chunks) > 1 && c.bytes-c.tableBytes() > 2*int64(c.live.bytes)+minReclaimBytes
}

// reclaimOldest frees the cache's oldest chunk of memory and returns its size. The values in it that are still
// current move to the newest chunk.
func (c *valueCache) reclaimOldest() int {
	oldest := c.chunks[0]
	c.dropOldest()
	number := c.dropped
	for at := 0; oldest.live.count > 0 && at < len(oldest.entries); {
		id, entry := entryAt(oldest.entries[at:])
		if s := c.find(id); s.chunk == number && int(s.offset) == at {
			copy(c.allocate(id, len(entry)), entry)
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
		for _, s := range old[i] {
			if in := c.chunkOf(s); in != nil {
				id, _ := entryAt(in.entries[s.offset:])
				c.replace(c.find(id), s)
			}
		}
	}
}

func (c *valueCache) tableBytes() int64 { return int64(len(c.buckets)) * 64 }
