// Package varint encodes and decodes the integers of Quire's compact formats: unsigned varints and
// zigzag-encoded deltas. Only the shortest form is accepted, so each value has exactly one encoding. The
// package does no I/O.
package varint

import "encoding/binary"

// AppendDifference appends x-base, modulo 2^64, as a zigzag varint.
func AppendDifference(b []byte, x, base uint64) []byte {
	d := int64(x - base)
	return binary.AppendUvarint(b, uint64(d)<<1^uint64(d>>63))
}

// Scanner decodes values from the front of Rest. After a truncated or overlong value, it sets Bad, empties Rest
// and returns zeros from then on.
type Scanner struct {
	Rest []byte
	Bad  bool
}

// Uvarint decodes a value written by binary.AppendUvarint.
func (s *Scanner) Uvarint() uint64 {
	x, n := binary.Uvarint(s.Rest)
	if n <= 0 || n > 1 && s.Rest[n-1] == 0 {
		s.fail()
		return 0
	}
	s.Rest = s.Rest[n:]
	return x
}

// Difference decodes a value written by AppendDifference with the same base.
func (s *Scanner) Difference(base uint64) uint64 {
	z := s.Uvarint()
	return base + (z>>1 ^ -(z & 1))
}

// Take consumes and returns the next n bytes, which alias Rest. If fewer remain, it sets Bad and returns nil.
func (s *Scanner) Take(n uint64) []byte {
	if n > uint64(len(s.Rest)) {
		s.fail()
		return nil
	}
	v := s.Rest[:n:n]
	s.Rest = s.Rest[n:]
	return v
}

func (s *Scanner) fail() { s.Rest, s.Bad = nil, true }
