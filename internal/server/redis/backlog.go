package redis

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"time"

	"github.com/quirelog/quire/internal/network/eventloop"
)

// backlog holds the input that arrives while a connection cannot run commands, because it is blocked in a write
// or in a command. Many clients write a whole pipeline before they read a reply, so a server that stopped reading
// would deadlock with them. Redis buffers the replies instead, but those can be far larger than the commands.
//
// The backlog lies between the socket and the parser, so filling it never moves the arguments of a command.
type backlog struct {
	server *Server
	nc     net.Conn
	// src reads from nc. killed is closed when the server closes the connection.
	src    io.Reader
	killed <-chan struct{}
	// partial is set while the parser has an incomplete command.
	partial bool
	// chunks holds the buffered input. offset is the number of bytes at its start that were already consumed.
	// capacity is the chunks' total capacity.
	chunks           [][]byte
	offset, capacity int
	// err is returned by Read once the buffered input is consumed. After it is set, further input is discarded.
	err error
	// closed is set once the client has closed its side of the connection, or a read has failed.
	closed bool
	// delivered counts the bytes passed to the parser since they were last added to the statistics.
	delivered int64
}

const (
	// minChunkBytes and maxChunkBytes limit the size of a chunk. Most blocked clients send nothing, so the first
	// chunk is small.
	minChunkBytes = 256
	maxChunkBytes = 64 << 10
	// fullBacklogTimeout is how long a connection may stay blocked with its input buffer full before the rest
	// of its pipelined commands are rejected. Until then the server only stops reading, which is enough for a
	// client that reads its replies while it writes.
	fullBacklogTimeout = 5 * time.Second
	// A closing connection discards input until none arrives for lingerQuietTimeout, for at most lingerTimeout.
	lingerQuietTimeout = 50 * time.Millisecond
	lingerTimeout      = 2 * time.Second
)

var errStopping = errors.New("the server is stopping")

// Read implements io.Reader. After the server has begun to stop, it returns only input that was already received.
func (b *backlog) Read(p []byte) (int, error) {
	n, err := b.read(p)
	b.delivered += int64(n)
	return n, err
}

func (b *backlog) read(p []byte) (int, error) {
	for len(b.chunks) > 0 {
		chunk := b.chunks[0]
		n := copy(p, chunk[b.offset:])
		if b.offset += n; b.offset == len(chunk) {
			b.chunks[0], b.chunks, b.offset = nil, b.chunks[1:], 0
			b.resize(-cap(chunk))
		}
		if n > 0 {
			return n, nil
		}
	}
	switch {
	case b.err != nil:
		return 0, b.err
	case b.server.serving.Err() != nil:
		return 0, errStopping
	}
	return b.src.Read(p)
}

// resize changes the recorded capacity of the input buffer by delta, and reports whether the server's memory
// budget allows that. The first idleBufferBytes are not counted, so that an exhausted budget does not affect
// ordinary clients.
func (b *backlog) resize(delta int) bool {
	if !b.server.reserve(max(b.capacity+delta, idleBufferBytes) - max(b.capacity, idleBufferBytes)) {
		return false
	}
	b.capacity += delta
	return true
}

// release drops the unread input.
func (b *backlog) release() {
	b.resize(-b.capacity)
	b.chunks = nil
}

// tail returns the last chunk of buffered input, after adding a new chunk if that one is full. It returns nil
// if the buffered input would exceed the given limit or the server's memory budget.
func (b *backlog) tail(limit int) *[]byte {
	if n := len(b.chunks); n == 0 || len(b.chunks[n-1]) == cap(b.chunks[n-1]) {
		size := min(max(b.capacity, minChunkBytes), maxChunkBytes)
		if b.capacity+size > limit || !b.resize(size) {
			return nil
		}
		b.chunks = append(b.chunks, make([]byte, 0, size))
	}
	return &b.chunks[len(b.chunks)-1]
}

// setPartial records whether an incomplete command is buffered. If one is, it sets a read deadline for the rest
// of the command; otherwise it clears the deadline.
func (b *backlog) setPartial(partial bool) {
	if partial == b.partial {
		return
	}
	b.partial = partial
	var until time.Time
	if partial {
		until = time.Now().Add(2 * b.server.cfg.Stall)
	}
	_ = b.nc.SetReadDeadline(until) // if this fails, so does the next read
}

// fillDuring calls f while another goroutine buffers up to limit bytes of input. That goroutine calls onClose if the
// client closes the connection.
func (b *backlog) fillDuring(limit int, f, onClose func()) {
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		if b.fill(limit, stop); b.closed {
			onClose()
		}
	}()
	f()
	close(stop)
	b.interruptRead()
	<-stopped
	b.partial = false
	_ = b.nc.SetReadDeadline(time.Time{}) // if this fails, so does the next read
}

// interruptRead makes the current and all later reads fail until the deadline is set again.
func (b *backlog) interruptRead() { _ = b.nc.SetReadDeadline(time.Unix(1, 0)) }

// fill reads input until stop is closed or the client closes the connection.
func (b *backlog) fill(limit int, stop <-chan struct{}) {
	for !b.closed && !isClosed(stop) {
		if b.err == nil && b.server.serving.Err() != nil {
			b.err = errStopping
		}
		var err error
		if b.err != nil {
			// Discard further input instead of leaving it unread. The client may not read the remaining replies
			// until it has finished writing.
			_, err = io.CopyN(io.Discard, b.src, maxChunkBytes)
		} else if chunk := b.tail(limit); chunk != nil {
			err = b.readChunk(chunk)
		} else {
			b.awaitRoom(limit, stop)
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			// The read was interrupted on purpose. Clear the deadline; the next iteration checks whether stop is
			// closed or the server is stopping.
			_ = b.nc.SetReadDeadline(time.Time{})
		} else if b.closed = err != nil; b.err == nil {
			b.err = err
		}
	}
}

// readChunk reads into the free capacity of chunk. A client that keeps filling whole chunks is not stalled, so it
// gets more time to read its replies.
func (b *backlog) readChunk(chunk *[]byte) error {
	n, err := b.src.Read((*chunk)[len(*chunk):cap(*chunk)])
	if *chunk = (*chunk)[:len(*chunk)+n]; len(*chunk) == maxChunkBytes {
		_ = b.nc.SetWriteDeadline(time.Now().Add(2 * b.server.cfg.Stall)) // if this fails, so does the write
	}
	return err
}

// awaitRoom is called when no more input can be buffered. It waits for the connection to resume running
// commands, and rejects the remaining pipelined commands if that takes too long.
func (b *backlog) awaitRoom(limit int, stop <-chan struct{}) {
	select {
	case <-stop:
	case <-b.server.serving.Done():
	case <-b.killed:
		b.err = io.ErrClosedPipe
	case <-time.After(fullBacklogTimeout):
		b.err = limitError(fmt.Sprintf("pipeline limit reached with %d bytes of commands waiting "+
			"(at most %d for one client and %d for all): this and all later commands were not run; "+
			"send shorter pipelines or read replies while sending", b.capacity, limit, b.server.cfg.CommandMemory))
		b.server.logLimit(b.nc, b.err)
	}
}

func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// closeGracefully closes the connection without losing replies. Closing a socket that has unread input resets the
// connection and drops the output that is still queued, so the input is discarded first.
func (b *backlog) closeGracefully() {
	defer b.nc.Close()
	if b.closed || eventloop.CloseWrite(b.nc) != nil {
		return
	}
	for until := time.Now().Add(lingerTimeout); time.Now().Before(until); {
		_ = b.nc.SetReadDeadline(time.Now().Add(lingerQuietTimeout)) // if this fails, so does the read
		if n, err := io.CopyN(io.Discard, b.nc, maxChunkBytes); n == 0 || err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}
