package jsonl_test

import (
	"bytes"
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/format/jsonl"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/record"
)

func TestCounterRecordsAreReadable(t *testing.T) {
	add := func(delta, sum int64) record.Record {
		return record.Record{Key: []byte("k"), Value: counter.AppendNumber(nil, delta), Headers: []record.Header{producers.SumHeader(nil, sum)}}
	}
	for _, tt := range []struct {
		rec          record.Record
		text, fields string
	}{
		{add(12, 17), "12", `,"delta":12,"sum":17}`},
		{add(math.MinInt64, -1), "-9223372036854775808", `,"delta":-9223372036854775808,"sum":-1}`},
		{record.Record{Key: []byte("k"), Value: counter.AppendNumber(nil, 300)}, "=300", `,"sum":300}`},
		{record.Record{Key: []byte("k"), Deleted: true}, "", "}"},
	} {
		if got := string(jsonl.AppendCounterText(nil, &tt.rec)); got != tt.text {
			t.Errorf("text: got %q, want %q", got, tt.text)
		}
		line := jsonl.AppendCounterRecord(nil, &tt.rec, "")
		if want := strings.TrimSuffix(string(jsonl.AppendRecord(nil, &tt.rec, "")), "}") + tt.fields; string(line) != want {
			t.Errorf("got  %s\nwant %s", line, want)
		}
		var back record.Record
		if err := jsonl.Parse(line, &back, jsonl.ParseTime); err != nil || !bytes.Equal(back.Value, tt.rec.Value) {
			t.Errorf("%s parses as %q, %v", line, back.Value, err)
		}
	}
}

func TestSumIsNotDroppedFromOtherObjects(t *testing.T) {
	for _, line := range []string{`{"key":"k","sum":17}`, `{"value":"v","delta":1}`} {
		if err := jsonl.Parse([]byte(line), &record.Record{}, jsonl.ParseTime); !errors.Is(err, jsonl.ErrField) {
			t.Errorf("%s: got %v, want an unknown field", line, err)
		}
	}
}
