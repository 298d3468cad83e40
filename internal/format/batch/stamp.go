package batch

import (
	"encoding/binary"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
)

// Stamp holds the header fields that the broker assigns when it appends a batch.
type Stamp struct {
	Epoch      ident.Epoch
	Base       ident.Offset
	UserBefore uint64
	Chain      uint64
	AppendTime ident.Timestamp
}

// Apply writes s into the header of batch b and recomputes the header checksum. The payload and its checksum
// are unchanged.
func (s Stamp) Apply(b []byte) {
	le := binary.LittleEndian
	le.PutUint64(b[atEpoch:], uint64(s.Epoch))
	le.PutUint64(b[atBase:], uint64(s.Base))
	le.PutUint64(b[atUserBefore:], s.UserBefore)
	le.PutUint64(b[atChain:], s.Chain)
	le.PutUint64(b[atAppendTime:], uint64(s.AppendTime))
	le.PutUint32(b[atHeaderCRC:], headerCRC(b))
}

// NextChain returns the value of Header.Chain for the batch that follows b. That running hash links each batch
// to its predecessor. It is computed from b's header, which contains the previous hash, b's position and its
// payload checksum. The first batch of a segment carries the hash that the segment was created with.
func NextChain(b []byte) uint64 { return xxh3.Hash(b[:HeaderSize]) }
