package jsonl

import (
	"strings"
	"testing"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

func TestTooManyHeadersAreRejectedWhileParsing(t *testing.T) {
	array := func(n int) string { return `{"value":"v","headers":{"a":[` + strings.Repeat(`"",`, n-1) + `""]}}` }
	var rec record.Record
	if err := Parse([]byte(array(record.MaxHeaders)), &rec, ParseTime); err != nil || len(rec.Headers) != record.MaxHeaders {
		t.Fatalf("got %d headers, %v; want %d", len(rec.Headers), err, record.MaxHeaders)
	}
	for _, text := range []string{array(record.MaxHeaders + 1), array(100_000), `{"value":"v","headers":{` + strings.Repeat(`"a":"",`, 100_000) + `"a":""}}`} {
		line, err := []byte(text), error(nil)
		allocs := testing.AllocsPerRun(1, func() { err = Parse(line, &record.Record{}, ParseTime) })
		if status.CodeOf(err) != status.RecordTooLarge || allocs > 1000 {
			t.Errorf("%.40s: got %v after %v allocations, want record_too_large after at most 1000", text, err, allocs)
		}
	}
}
