package keyindex

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"
)

// Digested returns a copy of body followed by its xxh3 checksum.
func Digested(body []byte) []byte {
	return binary.LittleEndian.AppendUint64(append([]byte(nil), body...), xxh3.HashSeed(body, 0))
}

// Skips reports whether compaction skips the record at p without an index lookup.
func (x *Index) Skips(p Place) bool {
	replaced, base := x.replacedAt(p)
	return replaced.has(p.Offset - base)
}
