package keytable

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// Digested adds its digest to the body of the first part of a snapshot.
func Digested(body []byte) []byte {
	return binary.LittleEndian.AppendUint64(append([]byte(nil), body...), xxh3.HashSeed(body, 0))
}

// Skips says whether compaction passes a record without a look-up.
func (x *Index) Skips(p Place) bool {
	replaced, base := x.replacedAt(p)
	return replaced.has(p.Offset - base)
}
