package cache

import (
	"encoding/binary"

	"github.com/quirelog/quire/internal/ident"
)

// MaxShort is how long a value may be that the index has itself. Numbers and flags fit, and are read without a second look-up.
const MaxShort = 7

// Short is such a value: its bytes, and above them its length plus one. Zero stands for any other.
type Short uint64

// ShortOf is zero for a value that expires: the index knows only roughly when.
func ShortOf(value []byte, expiry ident.Timestamp) Short {
	if len(value) > MaxShort || expiry != 0 {
		return 0
	}
	b := [8]byte{MaxShort: byte(len(value) + 1)}
	copy(b[:], value)
	return Short(binary.LittleEndian.Uint64(b[:]))
}

// Append appends the value of a Short that is not zero.
func (s Short) Append(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(b, uint64(s))[:len(b)+int(s>>(8*MaxShort))-1]
}
