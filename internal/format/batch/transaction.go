package batch

import "encoding/binary"

// TransactionOf returns the producer of the stored batch b, and reports whether b belongs to a Kafka transaction. It verifies no
// checksum, so that other batches cost a reader only the test of a bit.
func TransactionOf(b []byte) (ProducerID, bool) {
	if len(b) < HeaderSize+ProducerSize || b[atAttributes]&attrProducer == 0 ||
		binary.LittleEndian.Uint64(b[HeaderSize+atSession:])&transactionalBit == 0 {
		return ProducerID{}, false
	}
	p, _ := parseProducer(b[HeaderSize:]) // it was validated before it was stored
	mark, marked := KafkaMarkOf(&p)
	return mark.ID, marked && mark.Transactional
}

// Emptied returns a hole with the kind, offsets and stamp of the batch that has the header h.
func (h *Header) Emptied() []byte {
	hole := Hole(h.Kind, h.Count)
	Stamp{h.Epoch, h.Base, h.UserBefore, h.Chain, h.AppendTime}.Apply(hole)
	return hole
}
