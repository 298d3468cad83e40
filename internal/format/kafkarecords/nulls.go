package kafkarecords

import (
	"bytes"
	"strconv"

	"github.com/quirelog/quire/record"
)

// NullsHeader names a record's last header if the record had nulls that Quire stores as empty values. Its value lists them,
// separated by commas: "value" for the value of a record without a key, and the index of each header, such as
// "value,0,2". Kafka consumers get the nulls and not the header. If a producer's own last header has this name, another
// one follows it, even if its list is empty.
const NullsHeader = "quire-kafka-nulls"

const nullValueItem = "value"

// Nulls is the content of a NullsHeader.
type Nulls struct {
	Value bool
	// Headers has a bit for each index below record.MaxHeaders.
	Headers uint64
}

// AppendText appends the value of the header.
func (n Nulls) AppendText(b []byte) []byte {
	if n.Value {
		b = append(b, nullValueItem+","...)
	}
	for i := range int64(record.MaxHeaders) {
		if n.Headers>>i&1 != 0 {
			b = append(strconv.AppendInt(b, i, 10), ',')
		}
	}
	return bytes.TrimSuffix(b, []byte(","))
}

// ParseNulls parses the value of the header. It ignores items that it does not understand, since any producer can write the header.
func ParseNulls(text []byte) (n Nulls) {
	for item := range bytes.SplitSeq(text, []byte(",")) {
		if string(item) == nullValueItem {
			n.Value = true
		} else if i, err := strconv.ParseUint(string(item), 10, 8); err == nil {
			n.Headers |= 1 << i
		}
	}
	return n
}
