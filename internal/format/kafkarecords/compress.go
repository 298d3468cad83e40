package kafkarecords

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

var (
	gzipWriters = sync.Pool{New: func() any { return gzip.NewWriter(nil) }}
	zstdWriters = sync.Pool{New: func() any {
		// NewWriter fails only for invalid options.
		z, _ := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderCRC(false), zstd.WithLowerEncoderMem(true), zstd.WithWindowSize(1<<20))
		return z
	}}
)

// Compress returns a section in a form that every Kafka client with the codec can read. For None, that is section itself.
func (c Codec) Compress(section []byte) ([]byte, error) {
	var out bytes.Buffer
	var w io.WriteCloser
	switch c {
	case Gzip:
		z := gzipWriters.Get().(*gzip.Writer)
		defer gzipWriters.Put(z)
		defer z.Reset(nil) // drops the reference to out
		z.Reset(&out)
		w = z
	case Snappy:
		return s2.EncodeSnappy(nil, section), nil
	case LZ4:
		z := lz4.NewWriter(&out)
		if err := z.Apply(lz4.BlockSizeOption(lz4.Block64Kb), lz4.ChecksumOption(false)); err != nil {
			return nil, err
		}
		w = z
	case Zstd:
		z := zstdWriters.Get().(*zstd.Encoder)
		defer zstdWriters.Put(z)
		defer z.Reset(nil)
		z.ResetContentSize(&out, int64(len(section)))
		w = z
	default:
		return section, nil
	}
	_, err := w.Write(section)
	err = errors.Join(err, w.Close())
	return out.Bytes(), err
}
