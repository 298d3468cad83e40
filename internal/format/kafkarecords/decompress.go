package kafkarecords

import (
	"encoding/binary"
	"errors"
	"io"
	"sync"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/s2"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// Codec is the compression of a record section.
type Codec uint8

// The codecs, with the numbers that Kafka gives them.
const (
	None Codec = iota
	Gzip
	Snappy
	LZ4
	Zstd
)

// ErrShortBuffer means that a section needs a larger buffer.
var ErrShortBuffer = errors.New("the uncompressed records do not fit in the buffer")

// SizeHint returns the uncompressed size of a payload, or limit if that is less. For most codecs it is only a guess.
func (c Codec) SizeHint(payload []byte, limit int) int {
	switch c {
	case None:
		return min(len(payload), limit)
	case Snappy:
		total := 0
		_ = eachSnappyBlock(payload, func(_ []byte, size int) error { // Decompress reports the error
			total += min(size, limit-total)
			return nil
		})
		return total
	case Zstd:
		var h zstd.Header
		if h.Decode(payload) == nil && h.HasFCS {
			return int(min(h.FrameContentSize, uint64(limit)))
		}
	}
	return min(max(6*len(payload), 64<<10), limit)
}

// Decompress returns the uncompressed payload, in buffer if it was compressed. It fails with ErrShortBuffer as soon as the
// buffer is full, so that a small input cannot take much memory or time. With zstd, that error can also mean a corrupt payload.
func (c Codec) Decompress(payload, buffer []byte) ([]byte, error) {
	switch c {
	case None:
		return payload, nil
	case Snappy:
		return decodeSnappy(payload, buffer)
	case Zstd:
		section, err := zstdDecoder.DecodeAll(payload, buffer[:0:len(buffer)])
		if err != nil {
			return nil, ErrShortBuffer // the decoder reports a buffer that fills within a block like a corrupt block
		}
		return section, nil
	}
	r, done, err := c.NewReader(payload)
	if err != nil {
		return nil, err
	}
	defer done()
	return readAll(r, buffer)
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
	xerialMagic  = "\x82SNAPPY\x00"
	xerialHeader = xerialMagic + "\x00\x00\x00\x01\x00\x00\x00\x01"
)

func isXerial(payload []byte) bool {
	return len(payload) >= len(xerialHeader) && string(payload[:len(xerialMagic)]) == xerialMagic
}

// cutXerialBlock returns the first block of a sequence, and the rest.
func cutXerialBlock(blocks []byte) (block, rest []byte, err error) {
	if len(blocks) < 4 || int64(binary.BigEndian.Uint32(blocks)) > int64(len(blocks)-4) {
		return nil, nil, io.ErrUnexpectedEOF
	}
	end := 4 + int(binary.BigEndian.Uint32(blocks))
	return blocks[4:end], blocks[end:], nil
}

// eachSnappyBlock calls visit with each block and its uncompressed size.
func eachSnappyBlock(payload []byte, visit func(block []byte, size int) error) error {
	measure := func(block []byte) error {
		size, err := s2.DecodedLen(block)
		if err != nil {
			return err
		}
		return visit(block, size)
	}
	if !isXerial(payload) {
		return measure(payload)
	}
	for rest := payload[len(xerialHeader):]; len(rest) > 0; {
		block, after, err := cutXerialBlock(rest)
		if err == nil {
			err = measure(block)
		}
		if err != nil {
			return err
		}
		rest = after
	}
	return nil
}
