package batch

import (
	"encoding/binary"
	"math/bits"
)

// uvarintLen returns the size of x encoded as a varint.
func uvarintLen(x uint64) int { return (9*bits.Len64(x) + 64) / 64 }

// zigzag folds the sign of x into its lowest bit, so that small numbers of
// either sign are short.
func zigzag(x int64) uint64 { return uint64(x)<<1 ^ uint64(x>>63) }

// unzigzag undoes zigzag.
func unzigzag(x uint64) int64 { return int64(x>>1) ^ -int64(x&1) }

// scanner decodes values from the front of a byte slice. After the first invalid value it sets bad and returns
// zeros, so the caller needs to check only once.
type scanner struct {
	b   []byte
	bad bool
}

// uvarint consumes a varint. It rejects overlong encodings and values over 64 bits, so that each number has
// exactly one encoding.
func (s *scanner) uvarint() uint64 {
	if len(s.b) > 0 && s.b[0] < 0x80 {
		v := s.b[0]
		s.b = s.b[1:]
		return uint64(v)
	}
	return s.longUvarint()
}

func (s *scanner) longUvarint() uint64 {
	x, n := binary.Uvarint(s.b)
	if n <= 0 || s.b[n-1] == 0 {
		s.fail()
		return 0
	}
	s.b = s.b[n:]
	return x
}

// take consumes n bytes. On success the result is non-nil, even if n is 0.
func (s *scanner) take(n uint64) []byte {
	if n > uint64(len(s.b)) {
		s.fail()
		return nil
	}
	v := s.b[:n:n]
	s.b = s.b[n:]
	return v
}

// field consumes a length-prefixed byte string.
func (s *scanner) field() []byte { return s.take(s.uvarint()) }

func (s *scanner) fail() { s.b, s.bad = nil, true }
