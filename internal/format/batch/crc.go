package batch

import "hash/crc32"

// A CRC is the remainder of a polynomial division over GF(2); here the highest bit is the coefficient of x^0.
// Appending n bytes multiplies the contribution of the earlier bytes by x^(8n), which takes O(log n)
// multiplications, as in zlib's crc32_combine.

// crcShift takes the XOR of the CRCs of two equally long messages, and returns the XOR of their CRCs after the
// same n bytes are appended to both.
func crcShift(differs uint32, n int) uint32 {
	for power := x8; n > 0; n >>= 1 {
		if n&1 != 0 {
			differs = crcMultiply(power, differs)
		}
		power = crcMultiply(power, power)
	}
	return differs
}

// x8 is the polynomial x^8 in the bit order that the CRC uses.
const x8 uint32 = 1 << 23

// crcMultiply multiplies two polynomials modulo the CRC-32C polynomial.
func crcMultiply(a, b uint32) (p uint32) {
	for ; a != 0; a <<= 1 {
		if a&(1<<31) != 0 {
			p ^= b
		}
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return p
}
