package batch

import (
	"fmt"
	"slices"
	"sync"

	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
)

// The zstd encoder and decoder are created on first use and shared. EncodeAll and DecodeAll are safe for
// concurrent use, and keep one state per processor.
var (
	zstdEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
		// Disable zstd's checksum and use a small window, because a batch has its own checksum and a bounded
		// size.
		return zstd.NewWriter(nil, zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true),
			zstd.WithWindowSize(1<<20))
	})
	zstdDecoder = sync.OnceValues(func() (*zstd.Decoder, error) {
		// Limiting the output to the buffer's capacity stops a payload from expanding beyond its declared size.
		return zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderConcurrency(0),
			zstd.WithDecoderMaxWindow(MaxSize), zstd.WithDecoderMaxMemory(MaxSize+sparseSlack))
	})
)

// compress compresses raw into scratch, growing it if necessary, and returns the buffer. It returns false if
// compression does not reduce the size.
func compress(c Compression, scratch, raw []byte) ([]byte, bool) {
	switch c {
	case S2:
		scratch = s2.Encode(scratch[:cap(scratch)], raw)
	case Zstd:
		enc, err := zstdEncoder()
		if err != nil {
			return scratch, false
		}
		scratch = enc.EncodeAll(raw, scratch[:0])
	default:
		return scratch, false
	}
	return scratch, len(scratch) < len(raw)
}

// Compress returns a copy of the uncompressed batch b whose payload is compressed, or b itself if that would not be smaller.
func Compress(b []byte, c Compression) ([]byte, error) {
	h, err := Check(b)
	if err != nil || h.Compression != None {
		return b, err
	}
	payload, smaller := compress(c, nil, b[h.PayloadAt():])
	if smaller {
		b, h.Compression = slices.Concat(b[:h.PayloadAt()], payload), c
		h.encode(b)
	}
	return b, nil
}

// decompress decodes b into scratch, whose length must be the declared uncompressed size. Any other output size
// is an error, and no memory is allocated for excess output.
func decompress(c Compression, scratch, b []byte) error {
	var out []byte
	var err error
	switch c {
	case S2:
		var n int
		if n, err = s2.DecodedLen(b); err == nil && n == len(scratch) {
			out, err = s2.Decode(scratch, b)
		}
	case Zstd:
		var dec *zstd.Decoder
		if dec, err = zstdDecoder(); err == nil {
			out, err = dec.DecodeAll(b, scratch[:0:len(scratch)])
		}
	}
	if err != nil {
		return fmt.Errorf("%w: decompress payload: %w", ErrCorrupt, err)
	}
	if len(out) != len(scratch) || &out[0] != &scratch[0] {
		return fmt.Errorf("%w: payload does not decompress to the %d bytes declared in the header", ErrCorrupt, len(scratch))
	}
	return nil
}
