package kafkabatch

import (
	"bytes"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

type codec uint8

const (
	noCodec codec = iota
	gzipCodec
	snappyCodec
	lz4Codec
	zstdCodec
)

// BufferHint returns the size of the buffer with which to call Convert first. It is at most MaxBytes, and is only a guess for
// most codecs.
func (b *Batch) BufferHint() int {
	switch b.codec {
	case noCodec:
		return 0
	case snappyCodec:
		total := 0
		_ = eachSnappyBlock(b.payload, func(_ []byte, size int) error { // Convert reports the error
			total = min(total+size, MaxBytes)
			return nil
		})
		return total
	case zstdCodec:
		var h zstd.Header
		if h.Decode(b.payload) == nil && h.HasFCS {
			return int(min(h.FrameContentSize, MaxBytes))
		}
	}
	return min(max(6*len(b.payload), 64<<10), MaxBytes)
}

// decompress returns the uncompressed payload, in buffer if it was compressed. It fails with ErrShortBuffer as soon as the
// buffer is full, so that a small input cannot take much memory or time.
func (c codec) decompress(payload, buffer []byte) ([]byte, error) {
	switch c {
	case gzipCodec:
		r := gzipReaders.Get().(*gzip.Reader)
		defer gzipReaders.Put(r)
		if err := r.Reset(bytes.NewReader(payload)); err != nil {
			return nil, err
		}
		return readAll(r, buffer)
	case snappyCodec:
		return decodeSnappy(payload, buffer)
	case lz4Codec:
		r := lz4Readers.Get().(*lz4.Reader)
		defer lz4Readers.Put(r)
		defer r.Reset(nil) // releases its blocks
		r.Reset(bytes.NewReader(payload))
		return readAll(r, buffer)
	case zstdCodec:
		out, err := zstdDecoder.DecodeAll(payload, buffer[:0:len(buffer)])
		// The decoder reports a buffer that fills within a block like a corrupt block.
		if errors.Is(err, zstd.ErrDecoderSizeExceeded) || err != nil && len(buffer) < MaxBytes {
			err = ErrShortBuffer
		}
		return out, err
	}
	return payload, nil
}

var (
	gzipReaders = sync.Pool{New: func() any { return new(gzip.Reader) }}
	lz4Readers  = sync.Pool{New: func() any { return lz4.NewReader(nil) }}
	// zstdDecoder allocates its state on first use. NewReader fails only for invalid options.
	zstdDecoder, _ = zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderConcurrency(0))
)

func readAll(r io.Reader, buffer []byte) ([]byte, error) {
	var excess [1]byte
	for filled := 0; ; {
		into := buffer[filled:]
		if len(into) == 0 {
			into = excess[:]
		}
		n, err := r.Read(into)
		switch filled += n; {
		case filled > len(buffer):
			return nil, ErrShortBuffer
		case err == io.EOF:
			return buffer[:filled], nil
		case err != nil:
			return nil, err
		}
	}
}

func decodeSnappy(payload, buffer []byte) ([]byte, error) {
	filled := 0
	err := eachSnappyBlock(payload, func(block []byte, size int) error {
		if size > len(buffer)-filled {
			return ErrShortBuffer
		}
		_, err := s2.Decode(buffer[filled:filled+size], block)
		filled += size
		return err
	})
	return buffer[:filled], err
}

// Java clients frame snappy as the xerial library does: a magic number and two versions, and then blocks that are each
// preceded by their length. Other clients send one bare block.
const (
	xerialMagic       = "\x82SNAPPY\x00"
	xerialHeaderBytes = 16
)

// eachSnappyBlock calls visit with each block and its uncompressed size.
func eachSnappyBlock(payload []byte, visit func(block []byte, size int) error) error {
	measure := func(block []byte) error {
		size, err := s2.DecodedLen(block)
		if err != nil {
			return err
		}
		return visit(block, size)
	}
	if len(payload) < xerialHeaderBytes || string(payload[:len(xerialMagic)]) != xerialMagic {
		return measure(payload)
	}
	for rest := payload[xerialHeaderBytes:]; len(rest) > 0; {
		if len(rest) < 4 || int64(bigEndian.Uint32(rest)) > int64(len(rest)-4) {
			return io.ErrUnexpectedEOF
		}
		end := 4 + int(bigEndian.Uint32(rest))
		if err := measure(rest[4:end]); err != nil {
			return err
		}
		rest = rest[end:]
	}
	return nil
}
