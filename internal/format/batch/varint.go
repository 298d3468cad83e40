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

// scanner decodes consecutive values from a byte slice. After the first invalid value it sets bad and returns
// zeros, so the caller needs to check only once. It advances an index, which is much cheaper than reslicing.
type scanner struct {
	b   []byte
	at  int
	bad bool
}

// uvarint consumes a varint. It rejects overlong encodings and values over 64 bits, so that each number has
// exactly one encoding.
func (s *scanner) uvarint() uint64 {
	b, at := s.b, s.at
	switch {
	case at < len(b) && b[at] < 0x80:
		s.at++
		return uint64(b[at])
	case at+1 < len(b) && b[at+1]-1 < 0x7f: // two bytes, of which the second is not zero
		s.at += 2
		return uint64(b[at]&0x7f) | uint64(b[at+1])<<7
	}
	x, n := binary.Uvarint(b[at:])
	if n <= 0 || b[at+n-1] == 0 {
		s.fail()
		return 0
	}
	s.at += n
	return x
}

// field consumes a length-prefixed byte string. On success the result is non-nil, even if it is empty.
func (s *scanner) field() []byte {
	n := s.uvarint()
	if s.bad || n > uint64(len(s.b)-s.at) {
		s.fail()
		return nil
	}
	from, to := s.at, s.at+int(n)
	s.at = to
	return s.b[from:to:to]
}

// rest returns the bytes that have not been consumed.
func (s *scanner) rest() []byte { return s.b[s.at:] }

func (s *scanner) fail() { s.at, s.bad = len(s.b), true }
