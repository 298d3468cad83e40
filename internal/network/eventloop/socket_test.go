//go:build unix

package eventloop_test

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

func sockets(t *testing.T) (here, there *eventloop.Socket) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	dialed, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	accepted, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return eventloop.SocketOf(dialed), eventloop.SocketOf(accepted)
}

// TryWrite stops when the kernel's buffer is full, whereas Write blocks. Each byte arrives exactly once.
func TestSocketTryWriteStopsAtFullBuffer(t *testing.T) {
	here, there := sockets(t)
	all := make([]byte, 32<<20)
	_, _ = rand.Read(all)
	const piece = 60_000
	rest := all
	for n := piece; n == piece; rest = rest[n:] {
		n = here.TryWrite(rest[:piece])
	}
	if len(rest) == len(all) {
		t.Fatal("nothing was written")
	}
	go func() {
		defer here.Close()
		for b := range slices.Chunk(rest, piece) {
			if n, err := here.Write(b); n != len(b) || err != nil {
				t.Errorf("%d of %d bytes are written: %v", n, len(b), err)
			}
		}
	}()
	if got, err := io.ReadAll(there); err != nil || !bytes.Equal(got, all) {
		t.Errorf("received %d bytes, want %d with the same content: %v", len(got), len(all), err)
	}
}

func TestSocketReturnsStandardErrors(t *testing.T) {
	for want, cause := range map[error]func(here, there *eventloop.Socket) error{
		io.EOF:                 func(_, there *eventloop.Socket) error { return there.Close() },
		net.ErrClosed:          func(here, _ *eventloop.Socket) error { return here.Close() },
		os.ErrDeadlineExceeded: func(here, _ *eventloop.Socket) error { return here.SetReadDeadline(time.Unix(1, 0)) },
		syscall.ECONNRESET: func(here, there *eventloop.Socket) error {
			here.TryWrite([]byte("unread"))
			_, err := there.Read(make([]byte, 1))
			return errors.Join(err, there.Close())
		},
	} {
		here, there := sockets(t)
		if err := cause(here, there); err != nil {
			t.Fatal(err)
		}
		if n, err := here.Read(make([]byte, 1)); n != 0 || !errors.Is(err, want) || os.IsTimeout(err) != os.IsTimeout(want) {
			t.Errorf("Read = %d, %v, want %v", n, err, want)
		}
	}
}

func TestPipeIsNotWrappedAsSocket(t *testing.T) {
	here, there := net.Pipe()
	defer there.Close()
	defer here.Close()
	if eventloop.WrapTCP(here) != here || eventloop.SocketOf(here).TryWrite([]byte{1}) != 0 {
		t.Error("pipe was treated as a socket")
	}
}
