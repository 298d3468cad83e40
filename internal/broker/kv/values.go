package kv

import (
	"encoding/binary"
	"math"
	"runtime"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// valueCache caches recently written or read values. Each is stored with a valueID that identifies one
// immutable record, so entries never need to be invalidated.
//
// Values are appended to chunks, and the oldest chunk is evicted first. A value that is read shortly before its
// eviction is appended again. A hash table points to the newest value of each key. Neither the chunks nor the
// table contain pointers: with a Go map, allocation and garbage collection accounted for a third of the cost of
// a write.
type valueCache struct {
	limit int64

	mu      sync.Mutex
	buckets []bucket
	// chunks are append-only, so readers can keep a value without copying it. dropped is the number of evicted
	// chunks.
	chunks  [][]byte
	dropped uint32
	bytes   int64
	// pending holds the slots of the newest values, which have not been written to their buckets yet.
	pending []pendingSlot
}

// pendingSlot is a deferred bucket update. Each update is likely to miss the CPU cache, and applying several
// together overlaps the misses.
type pendingSlot struct {
	in *bucket
	slot
}

// valueID identifies a record by topic, key position and version, and stays valid when compaction moves the
// record. Two keys with the same position are always in the same range, so they never share a version.
type valueID [4]uint64

func valueIDOf(t *topics.Topic, key ident.Position, v keyindex.Version) valueID {
	topic := t.ID() // random, so 8 bytes suffice
	return valueID{binary.LittleEndian.Uint64(topic[:]), uint64(key), uint64(v.Epoch), uint64(v.Offset)}
}

// bucket is a hash bucket that fills one CPU cache line. A new key replaces the slot with the oldest value.
type bucket [8]slot

// slot is the location of a cached value.
type slot struct {
	chunk  uint32 // numbered from 1; 0 is an empty slot
	offset uint16
	tag    uint16 // 16 bits of the key's hash
}

const (
	chunkBytes = 1 << 16
	// valueHeaderBytes is the size of the header before each value: ID (32 bytes), expiry (8), write time (8)
	// and length (4).
	valueHeaderBytes = 52
	// bucketBytes is the cache capacity per bucket. The table thus takes one sixteenth of the limit.
	bucketBytes = 1 << 10
)

// find returns the key's slot, or the slot that the key would replace.
func (c *valueCache) find(id valueID) *slot {
	if len(c.pending) > 0 {
		c.flushPending()
	}
	b, tag := c.bucket(id)
	return b.find(tag)
}

func (c *valueCache) flushPending() {
	var sum uint16
	for _, s := range c.pending {
		sum += s.in[0].tag
	}
	runtime.KeepAlive(sum)
	for _, s := range c.pending {
		*s.in.find(s.tag) = s.slot
	}
	clear(c.pending)
	c.pending = c.pending[:0]
}

func (c *valueCache) bucket(id valueID) (*bucket, uint16) {
	if c.buckets == nil || c.dropped > math.MaxUint32/2 {
		c.buckets, c.chunks, c.dropped, c.bytes = make([]bucket, c.limit/bucketBytes+1), nil, 0, c.limit/16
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

// get fills in v from the cache and reports whether the value was found. v.Value must not be modified.
func (c *valueCache) get(id valueID, v *KeyValue) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.getLocked(id, v)
}

func (c *valueCache) getLocked(id valueID, v *KeyValue) bool {
	s := c.find(id)
	if s.chunk <= c.dropped {
		return false
	}
	chunk := int(s.chunk - c.dropped - 1)
	b, le := c.chunks[chunk][s.offset:], binary.LittleEndian
	if id != (valueID{le.Uint64(b), le.Uint64(b[8:]), le.Uint64(b[16:]), le.Uint64(b[24:])}) {
		return false
	}
	v.Found, v.Expiry, v.Written = true, ident.Timestamp(le.Uint64(b[32:])), ident.Timestamp(le.Uint64(b[40:]))
	v.Value = slices.Clip(b[valueHeaderBytes:][:le.Uint32(b[48:])])
	if c.bytes > c.limit*3/4 && chunk < len(c.chunks)/4 { // about to be evicted, so move it to the newest chunk
		c.putLocked(id, v)
	}
	return true
}

// put adds a copy of a value, unless it is larger than an eighth of the cache.
func (c *valueCache) put(id valueID, v *KeyValue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.putLocked(id, v)
}

func (c *valueCache) putLocked(id valueID, v *KeyValue) {
	size := valueHeaderBytes + len(v.Value)
	if int64(size) > c.limit/8 {
		return
	}
	in, tag := c.bucket(id)
	if n := len(c.chunks); n == 0 || len(c.chunks[n-1])+size > cap(c.chunks[n-1]) {
		c.addChunk(max(size, int(min(chunkBytes, c.limit/8))))
	}
	last := &c.chunks[len(c.chunks)-1]
	c.pending = append(c.pending, pendingSlot{in, slot{chunk: c.dropped + uint32(len(c.chunks)), offset: uint16(len(*last)), tag: tag}})
	if len(c.pending) == keyindex.PrefetchKeys {
		c.flushPending()
	}
	b, le := *last, binary.LittleEndian
	for _, n := range id {
		b = le.AppendUint64(b, n)
	}
	b = le.AppendUint64(le.AppendUint64(b, uint64(v.Expiry)), uint64(v.Written))
	*last = append(le.AppendUint32(b, uint32(len(v.Value))), v.Value...)
}

func (c *valueCache) addChunk(size int) {
	c.chunks = append(c.chunks, make([]byte, 0, size))
	for c.bytes += int64(size); c.bytes > c.limit; c.dropped++ {
		c.bytes -= int64(cap(c.chunks[0]))
		c.chunks[0], c.chunks = nil, c.chunks[1:]
	}
}
