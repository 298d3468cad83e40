package segobject

import (
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/ident"
)

// Footer is the end of an object.
type Footer [footerSize]byte

// Topic returns the topic of an object that holds the given segment, or false if the footer is not such an object's. It does not verify
// the checksum, which also covers the index.
func (f *Footer) Topic(segment ident.SegmentID) (ident.TopicID, bool) {
	le := binary.LittleEndian
	return ident.TopicID(f[:]), le.Uint64(f[24:]) == uint64(segment) && le.Uint32(f[footerSize-12:]) == magic && le.Uint32(f[footerSize-8:]) == Version
}
