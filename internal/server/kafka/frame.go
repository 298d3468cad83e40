package kafka

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/quirelog/quire/internal/base/membudget"
)

const (
	// maxLoginFrameBytes limits a request before the client has logged in.
	maxLoginFrameBytes = 64 << 10
	// maxFrameBytes limits a request other than Produce.
	maxFrameBytes = 2 << 20
	// maxProduceFrameBytes is Kafka's default limit, up to which clients fill a Produce request. Such a request is never
	// in memory as a whole.
	maxProduceFrameBytes = 100 << 20

	// readBufferBytes is the size of a connection's own buffer. A large Produce request borrows one of wideBufferBytes.
	readBufferBytes, wideBufferBytes = 16 << 10, 256 << 10
)

// A protocolError is a request that cannot be answered. It closes the connection, as in Kafka.
type protocolError string

func (e protocolError) Error() string { return string(e) }

const errTruncated = protocolError("the request is shorter than its fields")

var errTooManyElements = protocolError(fmt.Sprintf("the request has more than %d topics, partitions or other elements", maxElements))

// frameReader reads the fields of one request after another. After an error, it returns zero values and keeps the
// error in err. Only stop may be called concurrently.
type frameReader struct {
	socket timedReader
	// unread holds the bytes that have been received but not consumed. They are in own, or in wide if that is not nil.
	unread, own []byte
	wide        *[]byte
	wideMemory  *membudget.Semaphore
	// left is the number of unread bytes in the current frame.
	left int
	// flexible selects the compact encoding of lengths, and tagged fields.
	flexible bool
	err      error
}

// newFrameReader returns a reader that calls prepareToBlock before it waits for the rest of a frame.
func newFrameReader(nc net.Conn, wideMemory *membudget.Semaphore, prepareToBlock func()) *frameReader {
	return &frameReader{socket: timedReader{nc: nc, prepareToBlock: prepareToBlock}, own: make([]byte, readBufferBytes), wideMemory: wideMemory}
}

// await blocks until the first byte of the next frame has arrived.
func (r *frameReader) await() error {
	if len(r.unread) > 0 {
		return nil
	}
	if err := r.socket.setIdle(true); err != nil {
		return err
	}
	err := r.fill(r.own, 1)
	_ = r.socket.setIdle(false) // a request that has begun is read to its end
	return err
}

// fill moves the unread bytes to buffer, and reads until there are at least n.
func (r *frameReader) fill(buffer []byte, n int) error {
	had := copy(buffer, r.unread)
	got, err := io.ReadAtLeast(&r.socket, buffer[had:], n-had)
	r.unread = buffer[:had+got]
	return err
}

// peekKey returns the key of the next request, if all of it has arrived and its size is within limit.
func (r *frameReader) peekKey(limit int) (key kmsg.Key, ok bool) {
	if len(r.unread) < 6 || binary.BigEndian.Uint32(r.unread) > uint32(min(limit, len(r.unread)-4)) {
		return 0, false
	}
	return kmsg.Key(binary.BigEndian.Uint16(r.unread[4:])), true
}

// widen reads the rest of a large frame through a larger buffer, if there is memory for one. That saves system calls, and lets
// more batches share a group commit. The caller must call narrow after the frame or after an error.
func (r *frameReader) widen() {
	if r.left > readBufferBytes && r.wideMemory.TryAcquire(wideBufferBytes) {
		r.wide = getBuffer(wideBufferBytes)
	}
}

func (r *frameReader) narrow() {
	if r.wide != nil {
		putBuffer(r.wide)
		r.wideMemory.Release(wideBufferBytes)
		r.wide, r.unread = nil, nil // view has read nothing beyond the frame
	}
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

// maxView returns the most bytes that view can return.
func (r *frameReader) maxView() int {
	if r.wide != nil {
		return wideBufferBytes
	}
	return readBufferBytes
}

// view returns the next n bytes, which are valid until the next call.
func (r *frameReader) view(n int) (b []byte) {
	switch {
	case !r.consume(n), n <= len(r.unread):
	case r.wide != nil:
		r.err = r.fill((*r.wide)[:min(n+r.left, wideBufferBytes)], n)
	default:
		r.err = r.fill(r.own, n)
	}
	if r.err != nil {
		return nil
	}
	b, r.unread = r.unread[:n:n], r.unread[n:]
	return b
}

// read fills b.
func (r *frameReader) read(b []byte) {
	if r.consume(len(b)) {
		n := copy(b, r.unread)
		r.unread = r.unread[n:]
		_, r.err = io.ReadFull(&r.socket, b[n:])
	}
}

func (r *frameReader) skip(n int) {
	if n > r.left {
		r.consume(n) // fails
	}
	for n > 0 && r.err == nil {
		n -= len(r.view(min(n, r.maxView())))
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
func (r *frameReader) string() string { return r.stringUpTo(maxNameBytes) }

// stringUpTo is like string with another limit, which must not exceed maxView.
func (r *frameReader) stringUpTo(limit int) string {
	var n int
	if r.flexible {
		n = r.length()
	} else {
		n = max(int(r.int16()), 0)
	}
	s := string(r.view(min(n, limit)))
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
