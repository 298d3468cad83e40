package backlog

import (
	"math"
	"math/bits"
)

// sketchBits is the size of a keySketch. It can estimate about five times as many keys.
const sketchBits = 16 << 10

// keySketch estimates how many records repeat a key, by linear counting. The zero value is empty.
type keySketch struct {
	records uint64
	seen    []uint64
}

func (s *keySketch) add(keyHash uint64) {
	if s.seen == nil {
		s.seen = make([]uint64, sketchBits/64)
	}
	s.records++
	s.seen[keyHash%sketchBits/64] |= 1 << (keyHash % 64)
}

// repeats returns the number of records that are not the first of their key. It returns 0 if that is within the error of the
// estimate, or if there are too many keys, so that records in doubt count as ready.
func (s *keySketch) repeats() uint64 {
	unset := sketchBits
	for _, word := range s.seen {
		unset -= bits.OnesCount64(word)
	}
	if unset < sketchBits/256 {
		return 0
	}
	keys := uint64(sketchBits * math.Log(sketchBits/float64(unset)))
	if keys+keys/10 >= s.records {
		return 0
	}
	return s.records - keys
}
