package wire

import "sync"

// minRecycled is the size of the smallest payload whose memory is worth recycling.
const minRecycled = 128 << 10

// recycled holds the buffers that were passed to Recycle.
var recycled sync.Pool

// Recycle lets a Reader reuse the memory of a frame's payload for a later frame. The caller must not use the
// payload afterwards. Calling it is optional. For a stream of large frames, allocating, zeroing and collecting
// the payloads costs more than receiving them.
func Recycle(payload []byte) {
	if cap(payload) >= minRecycled {
		recycled.Put(&payload)
	}
}

// newPayload returns a buffer of n bytes, which the caller must overwrite. A recycled buffer that is too small
// is dropped, so the pool adapts to the size of the frames.
func newPayload(n int) []byte {
	if n >= minRecycled {
		if b, ok := recycled.Get().(*[]byte); ok && n <= cap(*b) {
			return (*b)[:n]
		}
	}
	return make([]byte, n)
}
