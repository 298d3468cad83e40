package kafkabatch

import (
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/quirelog/quire/internal/format/batch"
)

const (
	// abortRecord is a control record of 16 bytes. Its key has the version 0 and the type 0, for an abort. Its value has the version 0 and
	// the coordinator's epoch 0.
	abortRecord = "\x20\x00\x00\x00" + "\x08\x00\x00\x00\x00" + "\x0c\x00\x00\x00\x00\x00\x00" + "\x00"
	markerBytes = headerBytes + len(abortRecord)
	// atMarkerOffsetDelta follows the record's length, attributes and time.
	atMarkerOffsetDelta = headerBytes + 3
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
	return s.appendAbort(dst, &h, s.lastOffset(&h), 0, 0)
}

// AppendStaleMarker is AppendMarker for a consumer that would return the marker's record to its program. That record gets the offset just
// below the fetch, for which every client drops it, and the batch's header reaches to the end of the slice. No batch may precede it in
// the response, because the record can move the consumer's position back to the start of the fetch.
func (s *Slice) AppendStaleMarker(dst []byte, fetchOffset int64) []byte {
	h, err := batch.ParseHeader(s.Batch)
	if err != nil {
		return dst
	}
	return s.appendAbort(dst, &h, fetchOffset, int(min(s.lastOffset(&h)-fetchOffset, math.MaxInt32)), -1)
}

func (s *Slice) lastOffset(h *batch.Header) int64 {
	return s.Offset - int64(s.Skip) + int64(h.Count) - 1
}

// appendAbort appends a batch with abortRecord. recordDelta must be 0 or -1.
func (s *Slice) appendAbort(dst []byte, h *batch.Header, base int64, lastDelta int, recordDelta int64) []byte {
	out := append(append(dst, make([]byte, headerBytes)...), abortRecord...)
	b, millis := out[len(dst):], floorMillis(int64(h.AppendTime))
	binary.PutVarint(b[atMarkerOffsetDelta:], recordDelta)
	putHeader(b, &batch.KafkaSection{BaseMillis: millis, HighestMillis: millis, LastDelta: lastDelta, Data: b[headerBytes:]}, base, 1, s.Epoch)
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
