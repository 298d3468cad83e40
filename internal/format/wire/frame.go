package wire

import (
	"strconv"
)

// Limits on a frame's length field.
const (
	// MaxFrame is the limit once the handshake is done.
	MaxFrame = 16 << 20
	// MaxHandshakeFrame is the limit until the handshake is done.
	MaxHandshakeFrame = 64 << 10
)

// MaxInFlight is how many requests a connection may have in flight.
const MaxInFlight = 1024

// MaxBrokers is the maximum number of broker addresses sent to a client, and MaxAddr the maximum length of one
// address.
const (
	MaxBrokers = 64
	MaxAddr    = 259 // the longest host name, a colon and a port
)

// Version is the protocol version that this build implements.
const Version = 1

// Frames have the same layout in both directions. Integers are little-endian.
//
//	 0  u32  length of the rest of the frame
//	 4  u16  type
//	 6  u16  zero
//	 8  u64  correlation id
//	16  u32  length of the message
//	20       message (protobuf), then payload (raw batches)
const (
	// HeaderSize is the number of bytes before a frame's message.
	HeaderSize = 20
	// lengthSize is the size of the length field, which the length does not include.
	lengthSize = 4
)

// Type identifies the message that a frame carries.
type Type uint16

// New returns an empty message of type t, or nil if t is unknown.
func New(t Type) Message {
	if create, ok := messages[t]; ok {
		return create()
	}
	return nil
}

// HasPayload reports whether raw batches, a value, a file or effects may follow a message of type t.
func (t Type) HasPayload() bool {
	r := Lookup(t)
	return r != nil && r.Payload || t == TypeDelivery || t == TypeReadKeyResponse
}

// String returns the message name, or the number of an unknown type.
func (t Type) String() string {
	if m := New(t); m != nil {
		return string(m.ProtoReflect().Descriptor().Name())
	}
	return "type " + strconv.Itoa(int(t))
}

// Frame is a frame read from a connection.
type Frame struct {
	Type Type
	// ID is the correlation ID, which a response copies from its request. ID 0 refers to the connection as a
	// whole.
	ID uint64
	// Message is the encoded message. It is valid until the next call of the
	// Reader.
	Message []byte
	// Payload holds the bytes after the message. The caller owns it.
	Payload []byte
}
