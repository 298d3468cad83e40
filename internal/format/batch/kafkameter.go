package batch

import "github.com/quirelog/quire/record"

// KafkaMeter builds a batch in the Kafka form. The header of that form describes the native encoding of its records, which a
// KafkaMeter measures without producing it. The zero value is ready, and has the limits of the zero Options.
type KafkaMeter struct {
	// MaxValue and LargeHeaders are as in Options.
	MaxValue     int
	LargeHeaders bool

	enc         encoder
	count, size int
}

// Add counts a record that was set with Record.SetKafka. It reports false if a Builder would reject the record, or would need
// another batch for it. The KafkaMeter is then unusable.
func (m *KafkaMeter) Add(r *Record) bool {
	if m.count == 0 {
		m.enc, m.MaxValue = encoder{producer: true, baseTime: r.Time}, valueLimit(m.MaxValue)
	}
	size := m.enc.size(r)
	m.count, m.size = m.count+1, m.size+uvarintLen(uint64(size))+size
	return m.count <= MaxRecords && headroom+m.size <= MaxSize && r.checkLimits(m.MaxValue, m.LargeHeaders) == nil
}

// Finish returns a batch with the fields of KafkaProducer. s must hold the records that were added, and its Data must not exceed
// MaxKafkaData.
func (m *KafkaMeter) Finish(s *KafkaSection) []byte {
	var fields [ProducerSize]byte
	KafkaProducer().put(fields[:])
	return s.wrap(Header{Count: uint32(m.count), RawSize: uint32(m.size), BaseTime: m.enc.baseTime, HasProducer: true, BrokerTime: s.BrokerTime}, fields[:])
}

// valueLimit applies the default and the cap of Options.MaxValue.
func valueLimit(n int) int {
	if n <= 0 {
		return record.MaxValueBound
	}
	return min(n, record.MaxValueBound)
}
