package kafkarecords

import (
	"bytes"
	"io"
	"math/rand/v2"
	"testing"
)

// FuzzDecompress checks that the three ways to decompress a payload agree.
func FuzzDecompress(f *testing.F) {
	noise := make([]byte, 70<<10) // LZ4 stores such a block uncompressed
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	for c := Gzip; c <= Zstd; c++ {
		for _, section := range [][]byte{[]byte("x"), append(noise, bytes.Repeat([]byte("text"), 20<<10)...)} {
			payload, err := c.Compress(section)
			if err != nil {
				f.Fatal(err)
			}
			if got, portable, err := c.DecompressPortable(payload, make([]byte, len(section))); err != nil || !portable || !bytes.Equal(got, section) {
				f.Errorf("codec %d: got %d of %d bytes, portable %v: %v", c, len(got), len(section), portable, err)
			}
			f.Add(uint8(c), payload)
		}
	}
	f.Fuzz(func(t *testing.T, codec uint8, payload []byte) {
		c := Codec(codec) % (Zstd + 1)
		want, portable, err := c.DecompressPortable(payload, make([]byte, 256<<10))
		if err != nil || !portable {
			return
		}
		if got, err := c.DecompressStored(payload, make([]byte, len(want)+64), len(want)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("as a stored payload: got %d of %d bytes: %v", len(got), len(want), err)
		}
		r, done, err := c.NewReader(payload)
		if err != nil {
			t.Fatal(err)
		}
		defer done()
		if got, err := io.ReadAll(r); err == nil && !bytes.Equal(got, want) || err != nil && c != Zstd { // zstd's window may be too large
			t.Errorf("as a stream: got %d of %d bytes: %v", len(got), len(want), err)
		}
	})
}
