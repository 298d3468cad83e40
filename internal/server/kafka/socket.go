package kafka

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/eventloop"
)

// A client must send a request, and receive a response, within stallTimeout plus the time that it takes at
// minBytesPerSecond. The time in which the server is not ready does not count.
const (
	stallTimeout      = 10 * time.Second
	minBytesPerSecond = 64 << 10
)

var errStopped = errors.New("the connection reads no more requests")

func transferTimeout(bytes int) time.Duration {
	return stallTimeout + time.Duration(bytes)*time.Second/minBytesPerSecond
}

// timedReader limits how long a client may take to send a request, however it divides the bytes.
type timedReader struct {
	nc net.Conn
	// credit is how long reads may still block. Bytes that arrive add to it, up to stallTimeout.
	credit time.Duration
	// timed is set if a read has set a deadline that is still in place.
	timed          bool
	prepareToBlock func()

	mu sync.Mutex
	// idle is true between requests, when reads have no deadline. Only the reading goroutine changes it.
	idle    bool
	stopped bool
}

func (t *timedReader) Read(b []byte) (int, error) {
	if t.idle {
		return t.nc.Read(b)
	}
	t.prepareToBlock()
	start := time.Now()
	t.timed = true
	if err := t.nc.SetReadDeadline(start.Add(t.credit)); err != nil {
		return 0, err
	}
	n, err := t.nc.Read(b)
	t.credit = min(t.credit-time.Since(start)+time.Duration(n)*time.Second/minBytesPerSecond, stallTimeout)
	return n, err
}

func (t *timedReader) setIdle(idle bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.idle = idle; t.stopped {
		return errStopped
	}
	if idle && t.timed {
		t.timed = false
		return t.nc.SetReadDeadline(time.Time{})
	}
	return nil
}

// stop interrupts a read between requests, now or later.
func (t *timedReader) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped = true; t.idle {
		_ = t.nc.SetReadDeadline(time.Unix(1, 0)) // fails only if the read has failed too
	}
}

// writeFrame sends a response. It writes in pieces, so that a client that reads nothing is noticed early.
func writeFrame(nc net.Conn, frame *wire.WriteBuffer) error {
	const pieceBytes = 512 << 10
	for list, n := frame.Next(nil, pieceBytes); n > 0; list, n = frame.Next(list[:0], pieceBytes) {
		if err := nc.SetWriteDeadline(time.Now().Add(transferTimeout(n))); err != nil {
			return err
		}
		if _, err := eventloop.Write(nc, new(list)); err != nil {
			return err
		}
	}
	return nil
}
