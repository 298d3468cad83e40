package wire

import (
	"encoding/binary"
	"net"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/quirelog/quire/status"
)

// Message is a generated protobuf message with vtprotobuf's fast marshalling methods.
type Message interface {
	proto.Message
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// AppendFrame appends a frame header and the message m to dst. The caller must then write exactly payload more
// bytes. If the frame would exceed MaxFrame, it returns dst unchanged and an error.
func AppendFrame(dst []byte, t Type, id uint64, m Message, payload int) ([]byte, error) {
	size := m.SizeVT()
	length := HeaderSize - lengthSize + size + payload
	if length > MaxFrame {
		return dst, status.New(status.FrameTooLarge, "%v frame of %d bytes exceeds the limit of %d", t, length, MaxFrame)
	}
	start := len(dst)
	out := slices.Grow(dst, HeaderSize+size)[:start+HeaderSize+size]
	h := out[start:]
	le := binary.LittleEndian
	le.PutUint32(h[0:], uint32(length))
	le.PutUint16(h[4:], uint16(t))
	le.PutUint16(h[6:], 0)
	le.PutUint64(h[8:], id)
	le.PutUint32(h[16:], uint32(size))
	if _, err := m.MarshalToSizedBufferVT(h[HeaderSize:]); err != nil {
		return dst, status.New(status.Internal, "encode %v: %w", t, err)
	}
	return out, nil
}

// Encode returns a frame as buffers to write in order: a new buffer with the header and message, followed by
// the payload slices, which are not copied.
func Encode(t Type, id uint64, m Message, payload ...[]byte) (net.Buffers, error) {
	n := 0
	for _, p := range payload {
		n += len(p)
	}
	head, err := AppendFrame(nil, t, id, m, n)
	if err != nil {
		return nil, err
	}
	return append(net.Buffers{head}, payload...), nil
}

// Unmarshal decodes the frame's message into m, which must match the frame's type. m does not alias the frame.
func (f Frame) Unmarshal(m Message) error {
	if err := m.UnmarshalVT(f.Message); err != nil {
		return status.New(status.ProtocolViolation, "malformed %v: %w", f.Type, err)
	}
	return nil
}
