package storage

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// Batches is the result of a read.
type Batches struct {
	// List holds complete batches. The bytes are shared and must not be modified.
	List [][]byte

	chunks []*chunk
}

// Release returns the batches' memory to a pool; the caller must not use them afterwards. It is safe to call
// more than once, including on copies of b. Calling it is optional: unreleased memory is garbage collected.
func (b *Batches) Release() {
	for _, c := range b.chunks {
		c.release()
	}
}

// NewBuffer returns n pooled bytes, which are not zeroed, and the Batches whose Release returns them.
func NewBuffer(n int) (Batches, []byte) {
	c, b := newChunk(n)
	return Batches{chunks: []*chunk{c}}, b
}

// chunk is a pooled read buffer.
type chunk struct{ bytes atomic.Pointer[[]byte] }

// minChunkBits and maxChunkBits bound the sizes of pooled chunks, with one pool per power of two. Chunks are
// pooled because allocating one costs as much as filling it from the page cache.
const (
	minChunkBits = 12
	maxChunkBits = 24
)

var chunkPools [maxChunkBits + 1]sync.Pool

// newChunk returns a chunk and its first n bytes, which are not zeroed.
func newChunk(n int) (*chunk, []byte) {
	class := max(bits.Len(uint(n-1)), minChunkBits)
	c := &chunk{}
	if class > maxChunkBits {
		return c, make([]byte, n)
	}
	b, ok := chunkPools[class].Get().(*[]byte)
	if !ok {
		fresh := make([]byte, 1<<class)
		b = &fresh
	}
	c.bytes.Store(b)
	return c, (*b)[:n:n]
}

func (c *chunk) release() {
	if b := c.bytes.Swap(nil); b != nil {
		chunkPools[bits.Len(uint(len(*b)-1))].Put(b)
	}
}
