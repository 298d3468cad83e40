package batch

// placedBit marks the session of a KafkaMark without an ID as a Kafka offset.
const placedBit = 1 << 63

// PlacedProducer returns the Options.Producer of a placed batch: one that must begin at the given Kafka offset of its partition. It
// has a KafkaMark that is not idempotent. It needs no sequence number, because an offset can be taken only once.
func PlacedProducer(offset int64) *Producer {
	p := KafkaProducer()
	p.Session = placedBit | uint64(offset)
	return p
}

// PlacedAt returns the Kafka offset at which batch b must begin, and reports whether it is a placed batch.
func PlacedAt(b []byte) (offset int64, placed bool) {
	if len(b) < HeaderSize+ProducerSize || b[atAttributes]&attrProducer == 0 {
		return 0, false
	}
	p, err := parseProducer(b[HeaderSize:])
	mark, marked := KafkaMarkOf(&p)
	return int64(p.Session &^ placedBit), err == nil && marked && !mark.Idempotent() && p.Session&placedBit != 0
}

// SkipsOffsets reports whether appending batch b can leave offsets without a record.
func SkipsOffsets(b []byte) bool {
	_, placed := PlacedAt(b)
	return placed || IsThinned(b)
}
