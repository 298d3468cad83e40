package httpfront

import (
	"net/http"
	"strings"
	"testing"

	"github.com/quirelog/quire/record"
)

func TestTraceContextIsCopiedIntoRecord(t *testing.T) {
	const parent = "00-11111111111111111111111111111111-2222222222222222-01"
	for name, c := range map[string]struct {
		parents, states []string
		own             []record.Header
		want            string
	}{
		"parent and state": {parents: []string{parent}, states: []string{"a=1", "b=2"}, want: "traceparent=" + parent + " tracestate=a=1,b=2"},
		"long state":       {parents: []string{parent}, states: []string{strings.Repeat("a", 513)}, want: "traceparent=" + parent},
		"later version":    {parents: []string{"01" + parent[2:] + "-x"}, want: "traceparent=01" + parent[2:] + "-x"},
		"record has one":   {parents: []string{parent}, own: []record.Header{{Key: "traceparent", Value: []byte("own")}}, want: "traceparent=own"},
		"state alone":      {states: []string{"a=1"}},
		"two parents":      {parents: []string{parent, parent}},
		"extra field":      {parents: []string{parent + "-x"}},
		"zero trace ID":    {parents: []string{"00-" + strings.Repeat("0", 32) + parent[35:]}, states: []string{"a=1"}},
	} {
		rec := record.Record{Headers: c.own}
		copyTraceContext(&rec, http.Header{"Traceparent": c.parents, "Tracestate": c.states})
		var got []string
		for _, h := range rec.Headers {
			got = append(got, h.Key+"="+string(h.Value))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: headers are %q, want %q", name, got, c.want)
		}
	}
}
