package eventloop

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/status"
)

// busyListener always has a new connection.
type busyListener struct{ net.Listener }

func (busyListener) Accept() (net.Conn, error) {
	nc, _ := net.Pipe()
	return nc, nil
}

func (busyListener) Close() error { return nil }

func TestConnLimitIsSharedByListeners(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		limit := NewConnLimit(2)
		a, b := limit.Listen(busyListener{}), limit.Listen(busyListener{})
		accept := func(ln net.Listener, excess bool) net.Conn {
			t.Helper()
			nc, err := ln.Accept()
			if err != nil {
				t.Fatal(err)
			}
			if got := Excess(nc); (got != nil) != excess || excess && status.CodeOf(got) != status.LimitReached {
				t.Fatalf("Excess = %v, want an error: %v", got, excess)
			}
			return nc
		}
		first := accept(a, false)
		accept(b, false)
		for range excessPerListener {
			accept(b, true)
		}

		accepted := make(chan error, 1)
		wait := func() {
			nc, err := b.Accept()
			accepted <- errors.Join(err, Excess(nc))
		}
		go wait()
		synctest.Wait()
		if len(accepted) > 0 {
			t.Fatal("the listener accepted a connection beyond its reserve")
		}
		_ = first.Close()
		_ = first.Close()
		if err := <-accepted; err != nil || limit.Open() != 2 {
			t.Fatalf("after a close on another listener: %v, with %d open", err, limit.Open())
		}

		go wait()
		synctest.Wait()
		_ = b.Close()
		if err := <-accepted; !errors.Is(err, net.ErrClosed) {
			t.Errorf("a waiting Accept returned %v after Close", err)
		}
	})
}
