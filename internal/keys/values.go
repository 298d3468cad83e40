package keys

import (
	"encoding/binary"
	"math"
	"runtime"
	"slices"
	"sync"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/topics"
)

// values are those of caches that were written or read lately. Each is kept with an id that names one
// record for ever, so that nothing in here is ever out of date.
//
// They stand one behind the other in chunks, of which the oldest goes first, and a hash table has the newest of
// each key. Neither has pointers: a map of values cost a third of a write, in allocations and collections.
type values struct {
	limit int64

	mu      sync.Mutex
	buckets []bucket
	// chunks are only appended to, so that readers keep values without a copy. dropped counts those before them.
	chunks  [][]byte
	dropped uint32
	bytes   int64
	// late are the slots of the newest values, which are not in their buckets yet.
	late []lateSlot
}

// lateSlot waits for others: to write one waits for memory, and several can wait at once.
type lateSlot struct {
	in *bucket
	slot
}

// valueID names a record, also after compaction has moved it: keys of one position are in the same ranges, and
// have no version in common.
type valueID [4]uint64

func valueOf(t *topics.Topic, key ident.Position, v keytable.Version) valueID {
	topic := t.ID() // which is drawn at random
	return valueID{binary.LittleEndian.Uint64(topic[:]), uint64(key), uint64(v.Epoch), uint64(v.Offset)}
}

// bucket is one line of the processor's cache. A new key takes the slot of the oldest value.
type bucket [8]slot

// slot says where the value of a key is.
type slot struct {
	chunk  uint32 // from 1
	offset uint16
	tag    uint16 // of the key's hash
}

const (
	chunkBytes = 1 << 16
	// valueHead stands before a value: its id, its expiry and time with 8 bytes each, and its length with 4.
	valueHead = 52
	// bucketBytes is for how much of the limit there is a bucket, which takes a sixteenth of that.
	bucketBytes = 1 << 10
)

// find gives the slot that a key has, or is to have.
func (c *values) find(id valueID) *slot {
	if len(c.late) > 0 {
		c.writeSlots()
	}
	b, tag := c.bucket(id)
	return b.find(tag)
}

func (c *values) writeSlots() {
	var sum uint16
	for _, s := range c.late {
		sum += s.in[0].tag
	}
	runtime.KeepAlive(sum)
	for _, s := range c.late {
		*s.in.find(s.tag) = s.slot
	}
	clear(c.late)
	c.late = c.late[:0]
}

func (c *values) bucket(id valueID) (*bucket, uint16) {
	if c.buckets == nil || c.dropped > math.MaxUint32/2 {
		c.buckets, c.chunks, c.dropped, c.bytes = make([]bucket, c.limit/bucketBytes+1), nil, 0, c.limit/16
	}
	hash := (id[0] + id[1]) * 0x9e3779b97f4a7c15 // the keys of a range have their high bits in common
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

// get fills in a value with its times. Its bytes are not to be changed.
func (c *values) get(id valueID, v *KeyValue) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.read(id, v)
}

func (c *values) read(id valueID, v *KeyValue) bool {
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
	v.Value = slices.Clip(b[valueHead:][:le.Uint32(b[48:])])
	if c.bytes > c.limit*3/4 && chunk < len(c.chunks)/4 { // it would go soon
		c.keep(id, v)
	}
	return true
}

// put keeps a copy of a value.
func (c *values) put(id valueID, v *KeyValue) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.keep(id, v)
}

func (c *values) keep(id valueID, v *KeyValue) {
	size := valueHead + len(v.Value)
	if int64(size) > c.limit/8 {
		return
	}
	in, tag := c.bucket(id)
	if n := len(c.chunks); n == 0 || len(c.chunks[n-1])+size > cap(c.chunks[n-1]) {
		c.addChunk(max(size, int(min(chunkBytes, c.limit/8))))
	}
	last := &c.chunks[len(c.chunks)-1]
	c.late = append(c.late, lateSlot{in, slot{chunk: c.dropped + uint32(len(c.chunks)), offset: uint16(len(*last)), tag: tag}})
	if len(c.late) == keytable.PrefetchKeys {
		c.writeSlots()
	}
	b, le := *last, binary.LittleEndian
	for _, n := range id {
		b = le.AppendUint64(b, n)
	}
	b = le.AppendUint64(le.AppendUint64(b, uint64(v.Expiry)), uint64(v.Written))
	*last = append(le.AppendUint32(b, uint32(len(v.Value))), v.Value...)
}

func (c *values) addChunk(size int) {
	c.chunks = append(c.chunks, make([]byte, 0, size))
	for c.bytes += int64(size); c.bytes > c.limit; c.dropped++ {
		c.bytes -= int64(cap(c.chunks[0]))
		c.chunks[0], c.chunks = nil, c.chunks[1:]
	}
}
