package kafkarecords

import (
	"encoding/binary"
	"errors"

	"github.com/pierrec/lz4/v4"
)

// eachLZ4Block calls visit for the blocks of a payload as long as it returns true. It reports whether visit has accepted all of them, and
// the payload is what Java's client requires: one frame of independent blocks, without a dictionary. size is its uncompressed size.
func eachLZ4Block(b []byte, size int, visit func(block []byte, compressed bool) bool) bool {
	const (
		magic                                        = "\x04\x22\x4d\x18"
		version1, independent                        = 0x40, 0x20
		blockChecksums, contentSize, contentChecksum = 0x10, 0x08, 0x04
		uncompressed                                 = 1 << 31
		shortest                                     = 15 // a header with the content's size, or one without it and a block
	)
	if len(b) < shortest || string(b[:4]) != magic || b[4]&^(blockChecksums|contentSize|contentChecksum) != version1|independent || b[5]&0x8f != 0 {
		return false
	}
	flags, at, end := b[4], int64(7), int64(len(b))
	if flags&contentSize != 0 {
		if at += 8; binary.LittleEndian.Uint64(b[6:]) != uint64(size) {
			return false
		}
	}
	for at+4 <= end {
		head := binary.LittleEndian.Uint32(b[at:])
		if at += 4; head == 0 {
			return at+int64(flags&contentChecksum) == end // the bit's value is also the checksum's size
		}
		// Some decoders take an empty uncompressed block for the end.
		n := int64(head &^ uncompressed)
		if n == 0 || at+n > end || !visit(b[at:at+n], head&uncompressed == 0) {
			return false
		}
		if at += n; flags&blockChecksums != 0 {
			at += 4
		}
	}
	return false
}

// decodeLZ4Blocks decodes straight into buffer, whereas lz4.Reader copies each block and computes its checksum.
func decodeLZ4Blocks(payload, buffer []byte, size int) ([]byte, error) {
	filled := 0
	ok := eachLZ4Block(payload, size, func(block []byte, compressed bool) bool {
		if !compressed {
			n := copy(buffer[filled:], block)
			filled += n
			return n == len(block)
		}
		n, err := lz4.UncompressBlock(block, buffer[filled:])
		filled += n
		return err == nil
	})
	if !ok {
		return nil, errors.New("malformed LZ4 frame")
	}
	return buffer[:filled], nil
}
