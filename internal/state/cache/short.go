package cache

import "encoding/binary"

// MaxShort is the maximum length of a value that is stored inline in the index. Small numbers and flags fit,
// and are read without a second lookup.
const MaxShort = 7

// Short is an inline value. The low 7 bytes hold the value and the high byte its length plus one. Zero means
// that the value is not inline.
type Short uint64

// ShortOf returns the inline form of a value, or zero if the value is too long.
func ShortOf(value []byte) Short {
	if len(value) > MaxShort {
		return 0
	}
	b := [8]byte{MaxShort: byte(len(value) + 1)}
	copy(b[:], value)
	return Short(binary.LittleEndian.Uint64(b[:]))
}

// Append appends the value to b. s must not be zero.
func (s Short) Append(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(b, uint64(s))[:len(b)+int(s>>(8*MaxShort))-1]
}
