package kafkabatch

import (
	"hash/crc32"

	"github.com/quirelog/quire/internal/format/batch"
)

const (
	// abortRecord is a control record of 16 bytes. Its key has the version 0 and the type 0, for an abort. Its value has the version 0 and
	// the coordinator's epoch 0.
	abortRecord = "\x20\x00\x00\x00" + "\x08\x00\x00\x00\x00" + "\x0c\x00\x00\x00\x00\x00\x00" + "\x00"
	markerBytes = headerBytes + len(abortRecord)
)

// AppendMarker appends a batch that moves a consumer to the end of the slice, unless the slice's last offset has a record. Only the last
// slice of a response needs it, after Append has succeeded.
//
// The batch is the abort marker of a transaction that never existed. Clients skip it at either isolation level, whereas some stall at
// an empty batch, or cross the empty end of a batch at one offset per fetch.
func (s *Slice) AppendMarker(dst []byte) []byte {
	if !batch.IsThinned(s.Batch) {
		return dst
	}
	h, err := batch.ParseHeader(s.Batch)
	if err != nil || !s.endsInHole(&h) {
		return dst
	}
	out := append(append(dst, make([]byte, headerBytes)...), abortRecord...)
	b, millis := out[len(dst):], floorMillis(int64(h.AppendTime))
	putHeader(b, &batch.KafkaSection{BaseMillis: millis, HighestMillis: millis, Data: b[headerBytes:]}, s.Offset-int64(s.Skip)+int64(h.Count)-1, 1)
	bigEndian.PutUint16(b[atAttributes:], attributeTransactional|attributeControl)
	clear(b[atProducerID:atSequence]) // a transactional batch must have a producer and an epoch
	bigEndian.PutUint32(b[atChecksum:], crc32.Checksum(b[atAttributes:], castagnoli))
	return out
}

func (s *Slice) endsInHole(h *batch.Header) bool {
	if section, ok := batch.KafkaSectionOf(s.Batch, h); ok {
		return section.LastDelta < int(h.Count)-1
	}
	r := acquireReader(s.Batch, 0)
	defer releaseReader(r)
	return !r.SkipTo(h.End()-1) && r.Err() == nil
}
