package delay

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// These tests use the real clock, because the package exists to bypass Go's timers. A busy machine only lengthens
// delays, so they check lower bounds.

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// dialEcho returns a connection through the network to a server that echoes its input and then closes.
func dialEcho(t *testing.T, n *Network) *net.TCPConn {
	t.Helper()
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	done := make(chan struct{})
	go func() {
		defer close(done)
		if c, err := listener.Accept(); err == nil {
			_, _ = io.Copy(c, c)
			_ = c.Close()
		}
	}()
	c := must(net.Dial("tcp", must(n.Proxy(listener.Addr().String()))))
	t.Cleanup(func() {
		_, _ = c.Close(), listener.Close()
		n.Close()
		<-done
	})
	return c.(*net.TCPConn)
}

func TestNetworkAddsAndReportsRoundTripTime(t *testing.T) {
	const roundTrip = 20 * time.Millisecond
	n := NewNetwork(roundTrip)
	c := dialEcho(t, n)
	start := time.Now()
	must(c.Write([]byte{1}))
	must(c.Read(make([]byte, 1)))
	took := time.Since(start)
	if got := n.RoundTrips(); got.Count != 2 || got.Mean() < roundTrip || got.Mean() > took {
		t.Errorf("reported %d chunks and %s, want 2 and between %s and the measured %s", got.Count, got.Mean(), roundTrip, took)
	}
}

func TestNetworkDeliversAllBytesBeforeEndOfStream(t *testing.T) {
	c := dialEcho(t, NewNetwork(2*time.Millisecond))
	sent := make([]byte, 2*maxBlocks*blockSize+1)
	must(rand.NewChaCha8([32]byte{}).Read(sent))
	go func() {
		_, _ = c.Write(sent) // a failure shows as missing bytes
		_ = c.CloseWrite()
	}()
	if got := must(io.ReadAll(c)); !bytes.Equal(got, sent) {
		t.Errorf("received %d bytes that differ from the %d sent", len(got), len(sent))
	}
}

func TestNetworkCloseEndsConnections(t *testing.T) {
	n := NewNetwork(time.Millisecond)
	c := dialEcho(t, n)
	must(c.Write([]byte{1}))
	must(c.Read(make([]byte, 1)))
	n.Close()
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("the connection is still open")
	}
}

func TestLineOverlapsDelays(t *testing.T) {
	const delay, writes = 100 * time.Millisecond, 500
	var got bytes.Buffer
	line := must(NewLine(&got))
	start := time.Now()
	for range writes {
		if err := line.Send([]byte("ab"), delay); err != nil {
			t.Fatal(err)
		}
	}
	if err := line.Close(); err != nil || got.String() != strings.Repeat("ab", writes) {
		t.Fatalf("delivered %q, error %v", got.String(), err)
	}
	if took := time.Since(start); took < delay || took >= writes*delay {
		t.Errorf("%d writes took %s, want about one delay of %s", writes, took, delay)
	}
}

func TestLineUnblocksSenderWhenReceiverFails(t *testing.T) {
	r, w := io.Pipe()
	line := must(NewLine(w))
	_ = r.Close()
	if err := line.Send(make([]byte, (maxBlocks+1)*blockSize), 0); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("Send returned %v", err)
	}
	if err := line.Close(); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("Close returned %v", err)
	}
}

func TestDiskDelaysOnlyDurableSyncs(t *testing.T) {
	const delay = 5 * time.Millisecond
	d := NewDisk(vfs.NewMem(), delay)
	created := must(d.Create("a", vfs.WriteCategoryUnspecified))
	reopened := must(d.OpenReadWrite("a", vfs.WriteCategoryUnspecified))
	start := time.Now()
	must(created.SyncTo(1))
	if err := errors.Join(created.Sync(), reopened.SyncData(), must(d.OpenDir("")).Sync()); err != nil {
		t.Fatal(err)
	}
	took := time.Since(start)
	if got := d.Syncs(); got.Count != 3 || got.Mean() < delay || got.Sum > took {
		t.Errorf("reported %d syncs of %s within %s, want 3 of at least %s", got.Count, got.Mean(), took, delay)
	}
}
