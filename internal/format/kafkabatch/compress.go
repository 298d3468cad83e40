package kafkabatch

import (
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
)

var gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}

// gzipInPlace replaces the start of payload with its compressed form, and returns the compressed size. If that would exceed
// limit, which must be less than len(payload), it stops early and leaves payload unchanged.
func gzipInPlace(payload []byte, limit int) (n int, ok bool) {
	out := boundedBuffer{limit: limit}
	w := gzipWriters.Get().(*gzip.Writer)
	defer gzipWriters.Put(w)
	defer w.Reset(nil) // drops the reference to out
	w.Reset(&out)
	if _, err := w.Write(payload); err != nil || w.Close() != nil {
		return 0, false
	}
	return copy(payload, out.bytes), true
}

// boundedBuffer is a writer that fails instead of exceeding its limit.
type boundedBuffer struct {
	bytes []byte
	limit int
}

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(b.bytes)+len(p) > b.limit {
		return 0, io.ErrShortBuffer
	}
	b.bytes = append(b.bytes, p...)
	return len(p), nil
}
