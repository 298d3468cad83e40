package kafkabatch

import (
	"github.com/quirelog/quire/internal/format/kafkarecords"
	"github.com/quirelog/quire/record"
)

// NullsHeader lists the nulls of a record that Quire stores as empty values; see [kafkarecords.NullsHeader].
const NullsHeader = kafkarecords.NullsHeader

// MarkNulls stores the nulls of a Kafka record as Convert does. r has the record's key, value and headers, with nil for null.
// Its headers must not change afterwards, and must not end with a [NullsHeader].
func MarkNulls(r *record.Record) {
	r.Deleted = r.Value == nil && r.Key != nil
	missing := kafkarecords.Nulls{Value: r.Value == nil && r.Key == nil}
	for i, h := range r.Headers {
		if h.Value == nil {
			missing.Headers |= 1 << i
		}
	}
	if missing != (kafkarecords.Nulls{}) {
		r.Headers = append(r.Headers, record.Header{Key: NullsHeader, Value: missing.AppendText(nil)})
	}
}
