package record

import (
	"reflect"
	"testing"
)

func TestUserHeadersOmitIdentifyingHeaders(t *testing.T) {
	trace := Header{Key: "trace", Value: []byte("x")}
	r := Record{Headers: []Header{
		MessageID("redrive-1"), trace, {OriginalIDHeader, []byte("r1")}, {OriginalMessageIDHeader, []byte("order-1")}, trace,
	}}
	if got, want := r.UserHeaders(), []Header{trace, trace}; !reflect.DeepEqual(got, want) {
		t.Errorf("UserHeaders() = %q, want %q", got, want)
	}
	if got := r.OriginalID(); got != "r1" {
		t.Errorf("OriginalID() = %q after UserHeaders, want r1", got)
	}
}
