package batch

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/quirelog/quire/internal/base/ident"
)

// HasBrokerTime reports whether b claims to be a batch with Header.BrokerTime.
func HasBrokerTime(b []byte) bool {
	return len(b) > atAttributes && b[atAttributes]&attrBrokerTime != 0
}

// SetTime gives the records of a valid batch with Header.BrokerTime the time at, truncated to milliseconds. They must have
// been built with equal times. It leaves any other batch alone.
//
// Only the base of the times changes. As in Producer.Rewrite, the records are not read, and the checksum still detects any
// damage since they were encoded.
func SetTime(b []byte, at ident.Timestamp) {
	h, err := ParseHeader(b)
	if err != nil || !h.BrokerTime {
		return
	}
	le, millis, end := binary.LittleEndian, uint64(at/1000), HeaderSize
	_, hasSection := KafkaSectionOf(b, &h)
	if hasSection {
		end = h.kafkaDataAt()
	}
	was := crc32.Checksum(b[atAttributes:end], castagnoli)
	le.PutUint64(b[atBaseTime:], millis*1000)
	if hasSection {
		le.PutUint64(b[h.PayloadAt()+atKafkaBase:], millis)
		le.PutUint64(b[h.PayloadAt()+atKafkaHighest:], millis)
	}
	h.updateChecksums(b, end, was)
}
