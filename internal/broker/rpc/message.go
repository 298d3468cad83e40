package rpc

// Message is the body of a request or response. Generated protobuf messages implement it.
type Message interface {
	SizeVT() int
	MarshalToSizedBufferVT([]byte) (int, error)
	UnmarshalVT([]byte) error
}

// Marshal encodes a message.
func Marshal(m Message) ([]byte, error) {
	if e, ok := m.(*Encoded); ok {
		return *e, nil
	}
	b := make([]byte, m.SizeVT())
	_, err := m.MarshalToSizedBufferVT(b)
	return b, err
}

// Encoded is a Message that is passed on as bytes, because its type depends on the request. It is never copied, so the bytes
// must not be modified.
type Encoded []byte

// SizeVT implements Message.
func (e *Encoded) SizeVT() int { return len(*e) }

// MarshalToSizedBufferVT implements Message.
func (e *Encoded) MarshalToSizedBufferVT(b []byte) (int, error) {
	return copy(b[len(b)-len(*e):], *e), nil
}

// UnmarshalVT implements Message.
func (e *Encoded) UnmarshalVT(b []byte) error {
	*e = b
	return nil
}
