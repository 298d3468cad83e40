package kafkabatch

import "github.com/quirelog/quire/record"

// MarkNulls stores the nulls of a Kafka record as Convert does. r has the record's key, value and headers, with nil for null.
// Its headers must not change afterwards, and must not end with a [NullsHeader].
func MarkNulls(r *record.Record) {
	r.Deleted = r.Value == nil && r.Key != nil
	missing := nulls{value: r.Value == nil && r.Key == nil}
	for i, h := range r.Headers {
		if h.Value == nil {
			missing.headers |= 1 << i
		}
	}
	if missing != (nulls{}) {
		r.Headers = append(r.Headers, record.Header{Key: NullsHeader, Value: missing.appendText(nil)})
	}
}
