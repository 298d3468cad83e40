package wire

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/quirelog/quire/status"
)

// Sizes of a Reader's buffers. A connection starts with the small buffer, and most idle connections keep it.
// Once frames queue up, it switches to the large buffer, which saves most read calls.
const (
	smallBuffer = 4 << 10
	largeBuffer = 32 << 10
	// keptMessage is the largest message buffer that is kept for the next
	// frame.
	keptMessage = 16 << 10
)

// Header is a decoded frame header.
type Header struct {
	Type Type
	ID   uint64
	// Message and Payload are the sizes in bytes of the protobuf message and the raw payload that follow the
	// frame header.
	Message int
	Payload int
}

// Reader reads frames from a connection. Reads are buffered, but each payload gets its own allocation, and
// large payloads bypass the buffer. A Reader is not safe for concurrent use.
type Reader struct {
	src     io.Reader
	buf     *bufio.Reader
	limit   int
	busy    bool // the small buffer has been full at least once
	started bool // at least one frame header has been read
	header  Header
	message []byte
}

// NewReader returns a Reader for r that rejects frames longer than limit.
func NewReader(r io.Reader, limit int) *Reader {
	return &Reader{src: r, buf: bufio.NewReaderSize(r, smallBuffer), limit: limit}
}

// SetLimit changes the length limit for subsequent frames.
func (r *Reader) SetLimit(limit int) { r.limit = limit }

// Buffered returns the number of bytes that can be read without blocking.
func (r *Reader) Buffered() int { return r.buf.Buffered() }

// Wait blocks until the first byte of a frame has arrived. It returns io.EOF if the stream ends between two
// frames.
func (r *Reader) Wait() error {
	r.grow()
	_, err := r.buf.Peek(1)
	return err
}

// grow switches to the large buffer once the small one has been full and is empty again.
func (r *Reader) grow() {
	switch r.buf.Buffered() {
	case smallBuffer:
		r.busy = true
	case 0:
		if r.busy && r.buf.Size() < largeBuffer {
			r.buf = bufio.NewReaderSize(r.src, largeBuffer)
		}
	}
}

// Next reads one frame. It returns
//
//   - io.EOF if the stream ends before a frame, or io.ErrUnexpectedEOF if it ends
//     inside one;
//   - a *status.Error with code status.FrameTooLarge for a frame over the limit,
//     or status.ProtocolViolation for a malformed one; the returned frame has
//     the header's type and ID if those were readable;
//   - any other error from the underlying reader.
//
// After an error the stream position is undefined, and the caller must stop reading.
func (r *Reader) Next() (Frame, error) {
	h, err := r.Header()
	if err != nil {
		return Frame{Type: h.Type, ID: h.ID}, err
	}
	return r.Body()
}

// Header reads only the next frame's header, so that the caller can check the sizes before Body allocates
// memory. It returns the same errors as Next.
func (r *Reader) Header() (Header, error) {
	if err := r.Wait(); err != nil {
		return Header{}, err
	}
	b, err := r.buf.Peek(HeaderSize)
	r.grow()
	if err != nil {
		return Header{}, r.shortHeaderError(b, err)
	}
	h, err := parseHeader(b, r.limit)
	if err != nil {
		return h, err
	}
	_, _ = r.buf.Discard(HeaderSize) // cannot fail after Peek
	r.header, r.started = h, true
	return h, nil
}

// Peek returns the next frame's header without consuming it. whole reports whether the frame is valid and fully
// buffered, so that Next would neither block nor fail.
func (r *Reader) Peek() (h Header, whole bool) {
	if r.Buffered() < HeaderSize {
		return h, false
	}
	b, _ := r.buf.Peek(HeaderSize) // the bytes are buffered
	h, err := parseHeader(b, r.limit)
	return h, err == nil && r.Buffered() >= HeaderSize+h.Message+h.Payload
}

// shortHeaderError returns the error for a stream that ended after the partial header b.
func (r *Reader) shortHeaderError(b []byte, err error) error {
	if !r.started && len(b) >= 2 && b[0] == tlsAlert && b[1] == tlsMajor {
		return violation(ErrTLS, "the server responded with TLS on a plaintext connection")
	}
	return unexpected(err)
}

// peerPreface is the prefix of the first bytes that a node-to-node port sends.
const peerPreface = "QUIRE\x00P"

func parseHeader(b []byte, limit int) (Header, error) {
	le := binary.LittleEndian
	length := int64(le.Uint32(b[0:]))
	h := Header{Type: Type(le.Uint16(b[4:])), ID: le.Uint64(b[8:])}
	message := int64(le.Uint32(b[16:]))
	switch {
	case string(b[:4]) == "HTTP":
		// No valid frame starts with "HTTP": read as a length field, these bytes exceed every size limit.
		return Header{}, violation(ErrHTTP, "the server responded with HTTP: this is not a native port")
	case string(b[:len(peerPreface)]) == peerPreface:
		return Header{}, violation(ErrPeer, "the server responded from its peer port (--peer): this is not a native port")
	case le.Uint16(b[6:]) != 0:
		return Header{}, violation(nil, "invalid frame: the reserved field is not zero")
	case length > int64(limit):
		return h, status.New(status.FrameTooLarge, "frame of %d bytes exceeds the limit of %d", length, limit)
	case length < HeaderSize-lengthSize+message:
		return h, violation(nil, "frame of %d bytes is too short for its message of %d bytes", length, message)
	}
	h.Message = int(message)
	h.Payload = int(length - (HeaderSize - lengthSize) - message)
	return h, nil
}

// Body reads the rest of the frame after Header. It returns the same errors as Next.
func (r *Reader) Body() (Frame, error) {
	h := r.header
	f := Frame{Type: h.Type, ID: h.ID}
	// Copy the message out of the read buffer, because reading the payload may overwrite that.
	if h.Message <= cap(r.message) {
		f.Message = r.message[:h.Message]
	} else {
		f.Message = make([]byte, h.Message)
		if h.Message <= keptMessage {
			r.message = f.Message
		}
	}
	if _, err := io.ReadFull(r.buf, f.Message); err != nil {
		return Frame{Type: h.Type, ID: h.ID}, unexpected(err)
	}
	if h.Payload == 0 {
		return f, nil
	}
	f.Payload = newPayload(h.Payload)
	// Drain the buffered bytes first, so that the buffer can grow before it is refilled.
	n, err := r.buf.Read(f.Payload[:min(h.Payload, r.buf.Buffered())])
	if err == nil && n < h.Payload {
		r.grow()
		_, err = io.ReadFull(r.buf, f.Payload[n:])
	}
	if err != nil {
		return Frame{Type: h.Type, ID: h.ID}, unexpected(err)
	}
	return f, nil
}

// unexpected converts io.EOF to io.ErrUnexpectedEOF.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
