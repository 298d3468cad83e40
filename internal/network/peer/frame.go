package peer

import (
	"bufio"
	"encoding/binary"
	"errors"
	"io"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/status"
)

// Lane selects one of the two connections to another node.
type Lane uint8

// Small carries latency-sensitive messages, so that they do not queue behind the batches on Bulk.
const (
	Small Lane = iota
	Bulk
	lanes
)

func (l Lane) String() string {
	if l == Small {
		return "small"
	}
	return "bulk"
}

// Type identifies the kind of a Message. Its values are defined by the users of this package.
type Type uint8

// Message is a message, request or response between two nodes.
type Message struct {
	Type Type
	// Body is a small encoded message. It is copied on send and protected by a checksum.
	Body []byte
	// Payload holds raw bytes that carry their own checksums. It is sent without copying, so the sender must
	// not modify it afterwards.
	Payload []byte
}

// MaxFrame limits the combined size of a message's body and payload.
const MaxFrame = 32 << 20

// kind is the role of a frame in the connection's protocol.
type kind uint8

const (
	ping kind = iota + 1
	// A message is one-way. A request is followed by a response or a rejection with the same ID.
	message
	request
	response
	rejection
)

// frame is the wire form of a Message; see FORMAT.md.
type frame struct {
	kind kind
	id   uint64
	Message
}

const headSize = 28

// size returns the frame's size on the wire.
func (f *frame) size() int { return headSize + len(f.Body) + len(f.Payload) }

// appendHead appends the frame's header and body to b. payload is the size of the payload that will follow.
func (f *frame) appendHead(b []byte, payload int) []byte {
	le := binary.LittleEndian
	start := len(b)
	b = le.AppendUint32(b, uint32(len(f.Body)))
	b = le.AppendUint32(b, uint32(payload))
	b = le.AppendUint64(b, f.id)
	b = append(b, byte(f.kind), byte(f.Type), 0, 0)
	b = le.AppendUint32(b, uint32(xxh3.Hash(f.Body)))
	b = le.AppendUint32(b, uint32(xxh3.Hash(b[start:])))
	return append(b, f.Body...)
}

// readFrame reads one frame into newly allocated memory. It returns io.EOF if the stream ends between frames,
// and a *status.Error with code status.ProtocolViolation for a malformed frame.
func readFrame(r *bufio.Reader) (frame, error) {
	b, err := r.Peek(headSize)
	if err != nil {
		if len(b) > 0 {
			err = unexpected(err)
		}
		return frame{}, err
	}
	le := binary.LittleEndian
	f := frame{kind: kind(b[16]), id: le.Uint64(b[8:]), Message: Message{Type: Type(b[17])}}
	body, payload, sum := le.Uint32(b), le.Uint32(b[4:]), le.Uint32(b[20:])
	if le.Uint32(b[24:]) != uint32(xxh3.Hash(b[:24])) || f.kind == 0 || f.kind > rejection || b[18] != 0 || b[19] != 0 ||
		uint64(body)+uint64(payload) > MaxFrame {
		return frame{}, status.New(status.ProtocolViolation, "invalid peer frame header %x", b)
	}
	_, _ = r.Discard(headSize) // cannot fail after Peek
	if f.Body, err = readBytes(r, body); err != nil {
		return frame{}, err
	}
	if uint32(xxh3.Hash(f.Body)) != sum {
		return frame{}, status.New(status.ProtocolViolation, "peer message checksum mismatch")
	}
	f.Payload, err = readBytes(r, payload)
	return f, err
}

// hasFrame reports whether readFrame can read the next frame without blocking.
func hasFrame(r *bufio.Reader) bool {
	if r.Buffered() < headSize {
		return false
	}
	b, _ := r.Peek(headSize) // cannot fail: the header is buffered
	le := binary.LittleEndian
	return headSize+uint64(le.Uint32(b))+uint64(le.Uint32(b[4:])) <= uint64(r.Buffered())
}

func readBytes(r io.Reader, n uint32) ([]byte, error) {
	if n == 0 {
		return nil, nil
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, unexpected(err)
	}
	return b, nil
}

// unexpected converts io.EOF to io.ErrUnexpectedEOF.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
