package kafka

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"
)

const (
	// maxLoginFrameBytes limits a request before the client has logged in.
	maxLoginFrameBytes = 64 << 10
	// maxFrameBytes limits a request other than Produce.
	maxFrameBytes = 2 << 20
	// maxProduceFrameBytes is Kafka's default limit, up to which clients fill a Produce request. Such a request is never
	// in memory as a whole.
	maxProduceFrameBytes = 100 << 20

	readBufferBytes = 16 << 10

	// A client must send a request, and receive a response, within stallTimeout plus the time that it takes at
	// minBytesPerSecond. The time in which the server is not ready does not count.
	stallTimeout      = 10 * time.Second
	minBytesPerSecond = 64 << 10
)

// A protocolError is a request that cannot be answered. It closes the connection, as in Kafka.
type protocolError string

func (e protocolError) Error() string { return string(e) }

const errTruncated = protocolError("the request is shorter than its fields")

var errTooManyElements = protocolError(fmt.Sprintf("the request has more than %d topics, partitions or other elements", maxElements))

var errStopped = errors.New("the connection reads no more requests")

func transferTimeout(bytes int) time.Duration {
	return stallTimeout + time.Duration(bytes)*time.Second/minBytesPerSecond
}

// frameReader reads the fields of one request after another. After an error, it returns zero values and keeps the
// error in err. Only stop may be called concurrently.
type frameReader struct {
	in     *bufio.Reader
	socket timedReader
	// left is the number of unread bytes in the current frame.
	left int
	// flexible selects the compact encoding of lengths, and tagged fields.
	flexible bool
	err      error
}

func newFrameReader(nc net.Conn) *frameReader {
	r := &frameReader{socket: timedReader{nc: nc}}
	r.in = bufio.NewReaderSize(&r.socket, readBufferBytes)
	return r
}

// await blocks until the first byte of the next frame has arrived.
func (r *frameReader) await() error {
	if r.in.Buffered() > 0 {
		return nil
	}
	if err := r.socket.setIdle(true); err != nil {
		return err
	}
	_, err := r.in.Peek(1)
	_ = r.socket.setIdle(false) // a request that has begun is read to its end
	return err
}

// stop makes await fail.
func (r *frameReader) stop() { r.socket.stop() }

// begin reads the size of a frame into left.
func (r *frameReader) begin(limit int) error {
	r.left, r.flexible, r.socket.credit = 4, false, stallTimeout
	size := int(r.int32())
	if r.left = size; r.err == nil && (size < 0 || size > limit) {
		r.err = frameSizeError(size, limit)
	}
	return r.err
}

func frameSizeError(size, limit int) error {
	return protocolError(fmt.Sprintf("the size of a request must be at most %d bytes, got %d", limit, uint32(size)))
}

// consume counts n bytes as read, and reports whether the frame has them.
func (r *frameReader) consume(n int) bool {
	if r.err == nil && n > r.left {
		r.err = errTruncated
	}
	if r.err == nil {
		r.left -= n
	}
	return r.err == nil
}

// view returns the next n bytes, at most readBufferBytes. They are valid until the next call.
func (r *frameReader) view(n int) (b []byte) {
	if r.consume(n) {
		b, r.err = r.in.Peek(n)
	}
	if r.err != nil {
		return nil
	}
	_, _ = r.in.Discard(n) // they are buffered
	return b
}

// read fills b.
func (r *frameReader) read(b []byte) {
	if r.consume(len(b)) {
		_, r.err = io.ReadFull(r.in, b)
	}
}

func (r *frameReader) skip(n int) {
	if r.consume(n) {
		_, r.err = r.in.Discard(n)
	}
}

// rest returns a copy of the rest of the frame.
func (r *frameReader) rest() []byte {
	b := make([]byte, r.left)
	r.read(b)
	return b
}

func (r *frameReader) int16() int16 {
	if b := r.view(2); b != nil {
		return int16(binary.BigEndian.Uint16(b))
	}
	return 0
}

func (r *frameReader) int32() int32 {
	if b := r.view(4); b != nil {
		return int32(binary.BigEndian.Uint32(b))
	}
	return 0
}

// ReadByte implements io.ByteReader.
func (r *frameReader) ReadByte() (byte, error) {
	if b := r.view(1); b != nil {
		return b[0], nil
	}
	return 0, r.err
}

func (r *frameReader) uvarint() int {
	n, err := binary.ReadUvarint(r)
	if r.err == nil && (err != nil || n > math.MaxInt32) {
		r.err = errTruncated
	}
	if r.err != nil {
		return 0
	}
	return int(n)
}

// length reads the length of an array or of bytes, which is 0 for null.
func (r *frameReader) length() (n int) {
	if r.flexible {
		n = r.uvarint() - 1
	} else {
		n = int(r.int32())
	}
	if n > r.left {
		r.err = errTruncated
		return 0
	}
	return max(n, 0)
}

// maxNameBytes is the length at which string truncates. No valid name is as long.
const maxNameBytes = 256

// string reads a name, which is empty for null.
func (r *frameReader) string() string {
	var n int
	if r.flexible {
		n = r.length()
	} else {
		n = max(int(r.int16()), 0)
	}
	s := string(r.view(min(n, maxNameBytes)))
	r.skip(n - len(s))
	return s
}

func (r *frameReader) skipTags() {
	if !r.flexible {
		return
	}
	for n := r.uvarint(); n > 0 && r.err == nil; n-- {
		r.uvarint()
		r.skip(r.uvarint())
	}
}

// timedReader limits how long a client may take to send a request, however it divides the bytes.
type timedReader struct {
	nc net.Conn
	// credit is how long reads may still block. Bytes that arrive add to it, up to stallTimeout.
	credit time.Duration

	mu sync.Mutex
	// idle is true between requests, when reads have no deadline. Only the reading goroutine changes it.
	idle    bool
	stopped bool
}

func (t *timedReader) Read(b []byte) (int, error) {
	if t.idle {
		return t.nc.Read(b)
	}
	start := time.Now()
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
	if idle {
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
func writeFrame(nc net.Conn, frame []byte) error {
	const pieceBytes = 512 << 10
	for len(frame) > 0 {
		piece := frame[:min(len(frame), pieceBytes)]
		if err := nc.SetWriteDeadline(time.Now().Add(transferTimeout(len(piece)))); err != nil {
			return err
		}
		if _, err := nc.Write(piece); err != nil {
			return err
		}
		frame = frame[len(piece):]
	}
	return nil
}
