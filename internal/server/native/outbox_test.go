package native

import (
	"net"
	"runtime"
	"testing"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/eventloop"
)

// add queues a delivery of n bytes that holds n bytes of budget.
func add(t *testing.T, o *outbox, n int) error {
	t.Helper()
	return o.add(wire.TypeDelivery, 1, &quirev1.Delivery{}, [][]byte{make([]byte, n)}, int64(n), nil)
}

func TestOutboxReleasesDroppedFrames(t *testing.T) {
	var back int64
	o := newOutbox(func(n int64) { back += n }, eventloop.TryWriterOf(nil))
	if err := add(t, o, wire.MaxFrame); err == nil || back != wire.MaxFrame {
		t.Errorf("oversized frame: %v, %d bytes released", err, back)
	}
	if err := add(t, o, 5000); err != nil || back != wire.MaxFrame {
		t.Fatalf("got %v, %d bytes released", err, back)
	}
	// Killing the outbox releases the budget of queued frames and of any added later.
	back = 0
	o.kill()
	if back != 5000 {
		t.Errorf("%d bytes released after closing, want 5000", back)
	}
	if err := add(t, o, 300); err != nil || back != 5300 {
		t.Errorf("got %v, %d bytes released, want 5300", err, back)
	}
	if l, ok := o.dequeue(); ok {
		t.Errorf("%d frames queued on a closed connection", l.frames)
	}
	if o.wait(1) {
		t.Error("wait reported capacity on a closed connection")
	}
}

func TestOutboxDrainsOnClose(t *testing.T) {
	o := newOutbox(func(int64) {}, eventloop.TryWriterOf(nil))
	for range 3 {
		if err := add(t, o, 100); err != nil {
			t.Fatal(err)
		}
	}
	o.close()
	if err := add(t, o, 100); err != nil {
		t.Fatal(err)
	}
	l, ok := o.dequeue()
	if !ok || l.frames != 3 {
		t.Errorf("%d frames, want 3", l.frames)
	}
	o.written(l)
	if _, ok := o.dequeue(); ok {
		t.Error("unexpected frames remain in the outbox")
	}
}

// Staged frames are sent on flush: inline if the writer is idle, and otherwise with the writer's next buffer.
func TestStagedResponsesAreCoalesced(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	here, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer here.Close()
	var back int64
	o := newOutbox(func(n int64) { back += n }, eventloop.SocketOf(here))
	gather := func() {
		t.Helper()
		if err := o.stage(wire.TypeReadKeyResponse, 1, &quirev1.ReadKeyResponse{}, [][]byte{make([]byte, 100)}, 100, nil); err != nil {
			t.Fatal(err)
		}
	}
	gather()
	gather()
	want := 2 * (wire.HeaderSize + 100)
	if runtime.GOOS == "windows" {
		want = 0
	}
	if n := o.flush(); n != want || n > 0 && back != 200 {
		t.Errorf("%d bytes written and %d released, want %d and 200", n, back, want)
	}
	if err := add(t, o, 5000); err != nil {
		t.Fatal(err)
	}
	gather()
	if n := o.flush(); n != 0 {
		t.Errorf("%d bytes were written around a large payload", n)
	}
	o.close()
	if l, ok := o.dequeue(); !ok || l.frames < 2 {
		t.Errorf("writer dequeued %d frames, want 2", l.frames)
	}
}
