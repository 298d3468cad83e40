// Package kafkatest lets franz-go's client run inside a testing/synctest bubble.
package kafkatest

import (
	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kgo"
)

// WithDecompressor returns an option that every client in a bubble needs if it may fetch zstd. franz-go's own decoders have a
// finalizer that closes a channel of the bubble from outside, which is fatal.
func WithDecompressor() kgo.Opt { return kgo.WithDecompressor(decompressor{kgo.DefaultDecompressor()}) }

type decompressor struct{ others kgo.Decompressor }

// zstdDecoder is created outside any bubble. NewReader fails only for invalid options.
var zstdDecoder, _ = zstd.NewReader(nil)

func (d decompressor) Decompress(src []byte, codec kgo.CompressionCodecType) ([]byte, error) {
	if codec == kgo.CodecZstd {
		return zstdDecoder.DecodeAll(src, nil)
	}
	return d.others.Decompress(src, codec)
}
