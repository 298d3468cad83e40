package kafkarecords

import (
	"bytes"
	"errors"
	"io"
	"slices"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// MaxWindowBytes limits the output that the result of NewReader holds at a time. zstd needs no more up to level 19.
const MaxWindowBytes = 8 << 20

// NewReader returns a reader of the uncompressed payload, for one that is too large for Decompress. The caller must call done
// afterwards. Reading fails with ErrShortBuffer if a window of zstd or a block of snappy exceeds MaxWindowBytes.
func (c Codec) NewReader(payload []byte) (r io.Reader, done func(), err error) {
	switch c {
	case Gzip:
		z := gzipReaders.Get().(*gzip.Reader)
		in := bytes.NewReader(payload)
		return z, func() { in.Reset(nil); gzipReaders.Put(z) }, z.Reset(in)
	case Snappy:
		if !isXerial(payload) {
			return &snappyReader{next: payload}, func() {}, nil
		}
		return &snappyReader{blocks: payload[len(xerialHeader):]}, func() {}, nil
	case LZ4:
		z := lz4Readers.Get().(*lz4.Reader)
		z.Reset(bytes.NewReader(payload))
		return z, func() { z.Reset(nil); lz4Readers.Put(z) }, nil // Reset releases its blocks
	case Zstd:
		z, err := zstd.NewReader(bytes.NewReader(payload), zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(MaxWindowBytes))
		if err != nil {
			return nil, nil, err
		}
		return zstdReader{z}, z.Close, nil
	}
	return bytes.NewReader(payload), func() {}, nil
}

type zstdReader struct{ z *zstd.Decoder }

func (r zstdReader) Read(p []byte) (int, error) {
	n, err := r.z.Read(p)
	if errors.Is(err, zstd.ErrWindowSizeExceeded) || errors.Is(err, zstd.ErrDecoderSizeExceeded) {
		err = ErrShortBuffer
	}
	return n, err
}

// snappyReader decodes one block at a time.
type snappyReader struct {
	// next is a block that has not been decoded yet. blocks holds those after it, each with its length.
	next, blocks   []byte
	buffer, unread []byte
}

func (r *snappyReader) Read(p []byte) (n int, err error) {
	for len(r.unread) == 0 && err == nil {
		switch {
		case r.next != nil:
			err = r.decodeNext()
		case len(r.blocks) > 0:
			r.next, r.blocks, err = cutXerialBlock(r.blocks)
		default:
			err = io.EOF
		}
	}
	n = copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, err
}

func (r *snappyReader) decodeNext() error {
	size, err := s2.DecodedLen(r.next)
	switch {
	case err != nil:
		return err
	case size > MaxWindowBytes:
		return ErrShortBuffer
	}
	r.buffer = slices.Grow(r.buffer[:0], size)[:size]
	r.unread, err = s2.Decode(r.buffer, r.next)
	r.next = nil
	return err
}
