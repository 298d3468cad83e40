package batch

// RepairBitFlip corrects a single flipped bit in the corrupt batch at the start of b and returns the position
// of the corrected byte. If one bit flip does not explain the corruption, it returns false and leaves b
// unchanged.
//
// With a 32-bit checksum, other corruption is mistaken for a bit flip about once in several hundred large
// batches, so the caller should also check that the batch chain continues.
func RepairBitFlip(b []byte) (at int, ok bool) {
	if len(b) < HeaderSize {
		return 0, false
	}
	if h, err := ParseHeader(b); err == nil {
		if int(h.Size) > len(b) {
			return 0, false
		}
		at, ok = FlipBack(b[atAttributes:h.Size], payloadCRC(b[:h.Size])^h.PayloadCRC)
		return at + atAttributes, ok
	}
	for bit := range HeaderSize * 8 {
		b[bit/8] ^= 1 << (bit % 8)
		if h, err := ParseHeader(b); err == nil && int(h.Size) <= len(b) {
			if _, err := Check(b[:h.Size]); err == nil {
				return bit / 8, true
			}
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
	return 0, false
}

// FlipBack finds and corrects a single flipped bit in b, given the XOR of its actual and expected CRC-32C. It
// returns the position of the corrected byte, or false if no single bit produces that difference.
//
// A bit's effect on the CRC depends only on its distance from the end. For the last byte it is a CRC table
// entry, and each earlier byte takes one more table step.
func FlipBack(b []byte, differs uint32) (at int, ok bool) {
	var effect [8]uint32
	for bit := range effect {
		effect[bit] = castagnoli[1<<bit]
	}
	for at = len(b) - 1; at >= 0 && differs != 0; at-- {
		for bit, e := range effect {
			if e == differs {
				b[at] ^= 1 << bit
				return at, true
			}
			effect[bit] = castagnoli[byte(e)] ^ e>>8
		}
	}
	return 0, false
}
