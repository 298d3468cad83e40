package kafkarecords

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

// The decoders of this package accept more than those of Kafka's clients, such as several streams in a row. If such a payload were
// passed on, it would stop some consumers of its partition for good.

// DecompressPortable is like Decompress, and also reports whether every Kafka client that has the codec can read the payload.
func (c Codec) DecompressPortable(payload, buffer []byte) (section []byte, portable bool, err error) {
	if c == Gzip {
		if section, whole, err := decodeGzipMember(payload, buffer); whole || err != nil {
			return section, err == nil, err
		}
	}
	if section, err = c.Decompress(payload, buffer); err != nil {
		return nil, false, err
	}
	switch c {
	case None:
		portable = true
	case Snappy:
		portable = isPlainSnappy(payload)
	case LZ4:
		portable = eachLZ4Block(payload, len(section), func([]byte, bool) bool { return true })
	case Zstd:
		portable = isOneZstdFrame(payload)
	}
	return section, portable, nil
}

// DecompressStored is like Decompress for a payload that DecompressPortable has found portable, with the given uncompressed size.
// It skips the checksums of LZ4 and zstd, because a stored batch has its own.
func (c Codec) DecompressStored(payload, buffer []byte, size int) (section []byte, err error) {
	switch c {
	case LZ4:
		return decodeLZ4Blocks(payload, buffer, size)
	case Zstd:
		return storedZstdDecoder.DecodeAll(payload, buffer[:0:len(buffer)])
	}
	return c.Decompress(payload, buffer)
}

var storedZstdDecoder, _ = zstd.NewReader(nil, zstd.WithDecodeAllCapLimit(true), zstd.WithDecoderConcurrency(0), zstd.IgnoreChecksum(true))

// decodeGzipMember decodes the first member of a gzip file, and reports whether that is the whole payload.
func decodeGzipMember(payload, buffer []byte) (section []byte, whole bool, err error) {
	z, in := gzipReaders.Get().(*gzip.Reader), bytes.NewReader(payload)
	defer gzipReaders.Put(z)
	defer in.Reset(nil)
	if err := z.Reset(in); err != nil {
		return nil, false, err
	}
	z.Multistream(false)
	section, err = readAll(z, buffer)
	return section, in.Len() == 0, err
}

// isPlainSnappy reports whether a valid payload does without S2's extension, a copy with the offset 0.
func isPlainSnappy(payload []byte) bool {
	if isXerial(payload) && string(payload[:len(xerialHeader)]) != xerialHeader {
		return false
	}
	return eachSnappyBlock(payload, func(b []byte, _ int) error {
		_, at := binary.Uvarint(b)
		for at < len(b) {
			switch tag := int(b[at]); {
			case tag&3 == 1 && tag>>5 == 0 && b[at+1] == 0:
				return errors.ErrUnsupported
			case tag&3 != 0:
				at += 1 + 1<<(tag&3-1)
			case tag>>2 < 60:
				at += 2 + tag>>2
			default: // the literal's length follows in 1 to 4 bytes
				var length [4]byte
				n := copy(length[:tag>>2-59], b[at+1:])
				at += 2 + n + int(binary.LittleEndian.Uint32(length[:]))
			}
		}
		return nil
	}) == nil
}

// isOneZstdFrame reports whether a payload is one frame whose window the reference decoder accepts by default.
func isOneZstdFrame(b []byte) bool {
	const maxWindow, runLengthBlock = 1 << 27, 1
	var h zstd.Header
	if h.Decode(b) != nil || h.Skippable || h.DictionaryID != 0 || h.WindowSize > maxWindow {
		return false
	}
	for at := h.HeaderSize; at+3 <= len(b); {
		block := int(b[at]) | int(b[at+1])<<8 | int(b[at+2])<<16
		size := block >> 3
		if block>>1&3 == runLengthBlock {
			size = 1
		}
		if at += 3 + size; block&1 != 0 {
			if h.HasCheckSum {
				at += 4
			}
			return at == len(b)
		}
	}
	return false
}
