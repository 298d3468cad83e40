package native

import (
	"testing"

	"github.com/quirelog/quire/internal/base/membudget"
	"github.com/quirelog/quire/status"
)

func TestDecodedEffectsAreChargedWithoutWaiting(t *testing.T) {
	const size = 1 << 20
	srv, err := New(serviceOf(&fakeBroker{}), Config{})
	if err != nil {
		t.Fatal(err)
	}
	c := &conn{srv: srv, produces: allowance{membudget.NewSemaphore(size), membudget.NewSemaphore(2 * size)}}
	// A transaction that is larger than the whole budget can still run alone.
	if extra, err := c.reserveDecoded(5*size, 0); extra != size || err != nil {
		t.Fatalf("got %d, %v; want the whole budget", extra, err)
	}
	if _, err := c.reserveDecoded(size/2, 0); status.CodeOf(err) != status.Overloaded {
		t.Errorf("with a full budget: got %v, want overloaded", err)
	}
	if extra, err := c.reserveDecoded(unreservedStructBytes, 0); extra != 0 || err != nil {
		t.Errorf("a small transaction: got %d, %v; want no reservation", extra, err)
	}
}
