package coordinator_test

import (
	"context"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Consumers keep their leases across a planned restart, and can settle them with their old receipts.
func TestLeasesSurvivePlannedRestart(t *testing.T) {
	fs := vfs.NewMem()
	d := open(t, fs)
	d.create("t")
	d.produce("t", "a1", "b1", "c1", "d1")
	held := d.claim(3, time.Minute)
	for range 2 {
		moved := false
		d.Coordinator.HandOver(t.Context(), func(context.Context) { moved = true })
		if !moved {
			t.Error("leadership of the state store did not move")
		}
		d.close()
		d = open(t, fs)
		if n := d.settle(ack, held[0]); n != 0 {
			t.Fatal("receipt was rejected after a planned restart")
		}
		held = held[1:]
	}
	if got := d.await(10); len(got) != 1 || string(got[0].Value) != "d1" {
		t.Errorf("claimed %d records, want only the unleased one", len(got))
	}
	d.close()
	d = open(t, fs)
	if got := d.await(10); len(got) != 2 {
		t.Errorf("claimed %d records after a broker crash, want 2", len(got))
	}
}
