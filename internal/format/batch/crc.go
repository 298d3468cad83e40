package batch

import "hash/crc32"

// A CRC is the remainder of a polynomial division over GF(2); here the highest bit is the coefficient of x^0.
// Appending n bytes multiplies the contribution of the earlier bytes by x^(8n), which takes O(log n)
// multiplications, as in zlib's crc32_combine.

// crcShift takes the XOR of the CRCs of two messages, and returns the XOR of their CRCs after the same n bytes are appended to
// both. n must be below 2^32.
func crcShift(differs uint32, n int) uint32 {
	for place := 0; n > 0; place, n = place+1, n>>8 {
		differs = crcMultiply(crcPowers[place][n&0xff], differs)
	}
	return differs
}

// crcPowers[place][digit] is x^(8n) for n = digit × 256^place.
var crcPowers = func() (powers [4][256]uint32) {
	step := x8
	for place := range powers {
		power := uint32(1 << 31)
		for digit := range powers[place] {
			powers[place][digit], power = power, crcMultiply(power, step)
		}
		step = power
	}
	return powers
}()

// x8 is the polynomial x^8 in the bit order that the CRC uses.
const x8 uint32 = 1 << 23

// crcMultiply multiplies two polynomials modulo the CRC-32C polynomial.
func crcMultiply(a, b uint32) (p uint32) {
	for ; a != 0; a <<= 1 {
		p ^= b & -(a >> 31)
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return p
}
