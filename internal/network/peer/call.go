package peer

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// call is a request awaiting its response. The goroutine that removes it from conn.calls is responsible for
// completing it.
type call struct {
	done func(Message, error)
	end  uint64 // byte offset on the connection at which the request ends; 0 until it is queued
}

// Send sends a one-way message to another node. Any extra slices are appended to its payload. It never blocks.
// It returns false if the message was dropped because there is no connection or the send queue is full. An
// accepted message is still lost if the connection breaks.
func (m *Mesh) Send(to ident.StoreID, l Lane, msg Message, more ...[]byte) bool {
	if c := m.conn(to, l); c != nil && c.send(&frame{kind: message, Message: msg}, more, nil) == nil {
		return true
	}
	m.metrics.lanes[l].dropped.Inc()
	return false
}

// Call sends a request to another node and waits for the response until ctx is done. An error is a
// *status.Error: the remote handler's error, status.Unavailable or status.Overloaded if the request was
// definitely not delivered, status.Unknown if it may have been, or status.Timeout or status.Canceled from ctx.
func (m *Mesh) Call(ctx context.Context, to ident.StoreID, l Lane, msg Message, more ...[]byte) (Message, error) {
	c := m.conn(to, l)
	if c == nil {
		return Message{}, m.unreachable(to)
	}
	return c.call(ctx, msg, more)
}

// Start is the asynchronous form of Call. done is called exactly once and must not block. It runs on the
// connection's reader when the response arrives or the connection ends, or before Start returns if the request
// cannot be sent.
func (m *Mesh) Start(to ident.StoreID, l Lane, msg Message, more [][]byte, done func(Message, error)) {
	c := m.conn(to, l)
	if c == nil {
		done(Message{}, m.unreachable(to))
		return
	}
	c.start(msg, more, done)
}

type outcome struct {
	Message
	err error
}

func (c *conn) call(ctx context.Context, msg Message, more [][]byte) (Message, error) {
	if ctx.Err() != nil {
		return Message{}, contextError(ctx, c.remote.Name)
	}
	got := make(chan outcome, 1)
	id := c.start(msg, more, func(m Message, err error) { got <- outcome{m, err} })
	select {
	case o := <-got:
		return o.Message, o.err
	case <-ctx.Done():
	}
	if c.forget(id) == nil { // the call is completing concurrently
		o := <-got
		return o.Message, o.err
	}
	return Message{}, contextError(ctx, c.remote.Name)
}

func contextError(ctx context.Context, name string) error {
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return status.New(status.Timeout, "request to node %s timed out", name)
	}
	return status.New(status.Canceled, "request to node %s was canceled", name)
}

// start sends a request and returns its ID.
func (c *conn) start(msg Message, more [][]byte, done func(Message, error)) uint64 {
	k := &call{done: done}
	if limit := c.mesh.cfg.MaxCalls; c.node.calls.Add(1) > int64(limit) {
		c.node.calls.Add(-1)
		done(Message{}, status.New(status.Overloaded, "reached the limit of %d in-flight requests to node %s", limit, c.remote.Name))
		return 0
	}
	c.mu.Lock()
	if c.calls == nil {
		c.mu.Unlock()
		c.node.calls.Add(-1)
		done(Message{}, c.lost(false))
		return 0
	}
	c.last++
	id := c.last
	c.calls[id] = k
	c.mu.Unlock()
	err := c.send(&frame{kind: request, id: id, Message: msg}, more, k)
	if err != nil && c.forget(id) != nil {
		switch {
		case errors.Is(err, errBroken):
			err = c.lost(false)
		case errors.Is(err, errFull):
			err = status.New(status.Overloaded, "the send queue for node %s is full", c.remote.Name)
		}
		done(Message{}, err)
	}
	return id
}

// forget removes and returns a pending call, or returns nil if it has already been removed.
func (c *conn) forget(id uint64) *call {
	c.mu.Lock()
	k := c.calls[id]
	delete(c.calls, id)
	c.mu.Unlock()
	if k != nil {
		c.node.calls.Add(-1)
	}
	return k
}

// send queues a frame in the outbox. It rejects frames larger than MaxFrame.
func (c *conn) send(f *frame, more [][]byte, k *call) error {
	size := len(f.Body) + len(f.Payload)
	for _, b := range more {
		size += len(b)
	}
	if size > MaxFrame {
		c.mesh.cfg.Log.Error("peer message is too large", "type", f.Type, "bytes", size, "most", MaxFrame)
		return status.New(status.FrameTooLarge, "message of %d bytes to node %s exceeds the limit of %d", size, c.remote.Name, MaxFrame)
	}
	err := c.out.add(f, more, k)
	if err == nil {
		c.out.count.sent.Inc()
	}
	return err
}

// respond sends the response to request id. If the response cannot be queued, it sends an error instead.
func (c *conn) respond(id uint64, m Message, err error) {
	if err == nil {
		err = c.send(&frame{kind: response, id: id, Message: m}, nil, nil)
		if err == nil || errors.Is(err, errBroken) {
			return
		}
		err = status.New(status.Unknown, "send response: %v", err)
	}
	body, err := wire.ErrorMessage(err).MarshalVT()
	if err != nil {
		panic("peer: encode error response: " + err.Error())
	}
	_ = c.send(&frame{kind: rejection, id: id, Message: Message{Body: body}}, nil, nil) // if the connection is broken, the requesting node fails the call itself
}

// decodeResponse returns the result carried by a response or rejection frame.
func decodeResponse(f *frame) (Message, error) {
	if f.kind == response {
		return f.Message, nil
	}
	return Message{}, decodeRejection(f.Body)
}

// decodeRejection decodes the error in the body of a rejection.
func decodeRejection(b []byte) error {
	var e quirev1.Error
	if err := e.UnmarshalVT(b); err != nil {
		return status.New(status.ProtocolViolation, "malformed error response: %w", err)
	}
	return wire.StatusError(&e)
}
