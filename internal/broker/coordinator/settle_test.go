package coordinator_test

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// The response to a settle request may be lost when the broker crashes. A retry must report success or an
// unknown outcome, never that the request had no effect.
func TestSettleRetryIsDeduplicatedAfterFailover(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	d.create("t")
	d.produce("t", "a1", "b1", "c1")
	first := d.claim(3, 0)
	d.settle(ack, first[0])
	d.settle(quirev1.SettleRequest_VERDICT_REJECT, first[1])
	d.close()
	d = open(t, fs)
	if n := d.settle(ack, first[0]); n != 0 {
		t.Error("retry of a successful ack was rejected")
	}
	if n := d.settle(quirev1.SettleRequest_VERDICT_REJECT, first[1]); n != 0 {
		t.Error("retry of a successful reject failed")
	}
	if n := d.settle(ack, first[2]); n != 1 {
		t.Error("ack was accepted although the lease ended with the broker")
	}

	many := make([]string, 1000)
	for i := range many {
		many[i] = "x"
	}
	d.produce("t", many...)
	for left := len(many) + 1; left > 0; {
		got := d.await(1000)
		d.settle(ack, got...)
		left -= len(got)
	}
	d.produce("t", "d1")
	for range 3 {
		d.settle(nack, d.await(1)...) // cause a few more writes
	}
	d.close()
	d = open(t, fs)
	again := &quirev1.SettleRequest{Topic: "t", Queue: "q", Verdict: ack, Receipts: []string{first[0].Receipt}}
	if _, err := d.Handle(t.Context(), wire.TypeSettleRequest, again); status.CodeOf(err) != status.Unknown {
		t.Errorf("retry of a forgotten ack = %v, want an unknown outcome", err)
	}
}
