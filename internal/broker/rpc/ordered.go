package rpc

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/network/peer"
)

// Ordered is a method whose requests reach the handler in the order in which one node started them. Neither side uses a goroutine.
// Both decode the messages themselves, into variables that need no allocation.
type Ordered struct{ Spec }

// Start sends a request without blocking. Unless it returns an error, it calls done exactly once, as peer.Mesh.Start does:
// possibly before it returns. done must not block.
func (m *Ordered) Start(e *Endpoint, to ident.StoreID, req Message, payload []byte, done func(peer.Message, error)) error {
	request, err := e.encodeRequest(&m.Spec, req)
	if err != nil {
		return err
	}
	request.Payload = payload
	e.transport.Start(to, m.Lane, request, nil, done)
	return nil
}

// Handle registers the method's handler. It runs on the connection's reader and must not block.
func (m *Ordered) Handle(e *Endpoint, serve func(request peer.Message, reply Reply)) {
	e.register(&m.Spec, func(_ peer.Remote, request peer.Message, reply Reply) { serve(request, reply) })
}

// Reply answers one request. Exactly one of its methods must be called, from any goroutine.
type Reply struct {
	e      *Endpoint
	number peer.Type
	answer func(peer.Message, error)
}

// Send responds with a message and a payload, which must not be modified afterwards.
func (r Reply) Send(res Message, payload []byte) {
	body, err := Marshal(res)
	r.answer(peer.Message{Type: r.number, Body: body, Payload: payload}, err)
}

// SendEncoded responds with a body that is not a Message.
func (r Reply) SendEncoded(body []byte) { r.answer(peer.Message{Type: r.number, Body: body}, nil) }

// Fail responds with an error.
func (r Reply) Fail(err error) { r.answer(peer.Message{}, err) }

// Go responds with the result of serve, which runs like the handler of a Method and may block.
func (r Reply) Go(serve func(context.Context) (res Message, payload []byte, err error)) {
	r.inBackground(r.e.cfg.Context, serve)
}

// inBackground responds with the result of serve. If the broker is closed, it responds with ErrClosed and returns false.
func (r Reply) inBackground(ctx context.Context, serve func(context.Context) (Message, []byte, error)) (started bool) {
	started = r.e.cfg.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, serveTimeout)
		defer cancel()
		switch res, payload, err := serve(ctx); {
		case err == nil:
			r.Send(res, payload)
		case r.e.cfg.MapError != nil:
			r.Fail(r.e.cfg.MapError(err))
		default:
			r.Fail(err)
		}
	})
	if !started {
		r.Fail(ErrClosed)
	}
	return started
}
