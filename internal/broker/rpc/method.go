package rpc

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/network/peer"
)

// Method is a request of type Req with a response of type Res.
type Method[Req, Res Message] struct {
	Spec
	newRequest  func() Req
	newResponse func() Res
}

type messagePointer[T any] interface {
	*T
	Message
}

func method[Q, R any, Req messagePointer[Q], Res messagePointer[R]](s Spec) *Method[Req, Res] {
	return &Method[Req, Res]{s, func() Req { return new(Q) }, func() Res { return new(R) }}
}

// LongPoll returns the method with its timeout extended by the time for which the request asks the handler to wait.
func (m Method[Req, Res]) LongPoll(wait time.Duration) *Method[Req, Res] {
	m.Timeout += wait
	return &m
}

// Call sends a request to another node and waits for the response, which is empty but not nil after an error. The errors are
// those of peer.Mesh.Call, and not_supported if the cluster lacks the method's feature.
func (m *Method[Req, Res]) Call(ctx context.Context, e *Endpoint, to ident.StoreID, req Req) (Res, error) {
	res, _, err := m.CallForPayload(ctx, e, to, req)
	return res, err
}

// CallForPayload is like Call, but also returns the response's payload.
func (m *Method[Req, Res]) CallForPayload(ctx context.Context, e *Endpoint, to ident.StoreID, req Req) (Res, []byte, error) {
	res := m.newResponse()
	payload, err := e.call(ctx, &m.Spec, to, req, res, 0)
	return res, payload, err
}

// CallWithGrace is like Call for a Cancelable method. If ctx is done, it cancels the handler, but waits for up to grace for the
// response, which may still be a success.
func (m *Method[Req, Res]) CallWithGrace(ctx context.Context, e *Endpoint, to ident.StoreID, req Req, grace time.Duration) (Res, error) {
	res := m.newResponse()
	_, err := e.call(ctx, &m.Spec, to, req, res, grace)
	return res, err
}

func (e *Endpoint) call(ctx context.Context, s *Spec, to ident.StoreID, req, res Message, grace time.Duration) (payload []byte, err error) {
	request, err := e.encodeRequest(s, req)
	if err != nil {
		return nil, err
	}
	if s.Cancelable {
		request.Payload = e.nextCallID()
	}
	// The cancellation uses the request's lane, so that it cannot overtake a request that has been sent.
	cancelHandler := func() { e.transport.Send(to, s.Lane, peer.Message{Type: typeCancel, Body: request.Payload}) }
	if grace > 0 && ctx.Err() == nil {
		var stop func()
		ctx, stop = withGrace(ctx, grace, cancelHandler)
		defer stop()
	}
	ctx, cancel := s.withTimeout(ctx)
	defer cancel()
	response, err := e.transport.Call(ctx, to, s.Lane, request)
	if s.Cancelable && ctx.Err() != nil {
		cancelHandler()
	}
	if err != nil {
		return nil, err
	}
	return response.Payload, res.UnmarshalVT(response.Body)
}

func (e *Endpoint) encodeRequest(s *Spec, req Message) (peer.Message, error) {
	if e.transport == nil {
		return peer.Message{}, errStandalone
	}
	body, err := Marshal(req)
	return peer.Message{Type: s.Number, Body: body}, err
}

func (s *Spec) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	if s.Timeout == 0 {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, s.Timeout)
}

// CallAddress calls a Joining method of the node at addr, over a temporary connection. It returns that node's cluster ID even if the
// request is rejected after the handshake.
func (m *Method[Req, Res]) CallAddress(ctx context.Context, cfg peer.Config, addr string, req Req) (Res, ident.Incarnation, error) {
	res := m.newResponse()
	body, err := Marshal(req)
	if err != nil {
		return res, ident.Incarnation{}, err
	}
	ctx, cancel := m.withTimeout(ctx)
	defer cancel()
	response, cluster, err := peer.Join(ctx, cfg, addr, peer.Message{Type: m.Number, Body: body})
	if err == nil {
		err = res.UnmarshalVT(response.Body)
	}
	return res, cluster, err
}

// Handle registers the method's handler. It runs in its own goroutine, with a context that ends when the broker closes, after a
// timeout, or when the caller cancels a Cancelable call.
func (m *Method[Req, Res]) Handle(e *Endpoint, serve func(context.Context, Req) (Res, error)) {
	m.HandleFrom(e, func(ctx context.Context, _ peer.Remote, req Req) (Res, error) { return serve(ctx, req) })
}

// HandleFrom is like Handle, for a handler that needs to know the caller.
func (m *Method[Req, Res]) HandleFrom(e *Endpoint, serve func(context.Context, peer.Remote, Req) (Res, error)) {
	m.handle(e, func(ctx context.Context, from peer.Remote, req Req) (Res, []byte, error) {
		res, err := serve(ctx, from, req)
		return res, nil, err
	})
}

// HandleWithPayload is like Handle, for a handler whose response has a payload.
func (m *Method[Req, Res]) HandleWithPayload(e *Endpoint, serve func(context.Context, Req) (Res, []byte, error)) {
	m.handle(e, func(ctx context.Context, _ peer.Remote, req Req) (Res, []byte, error) { return serve(ctx, req) })
}

func (m *Method[Req, Res]) handle(e *Endpoint, serve func(context.Context, peer.Remote, Req) (Res, []byte, error)) {
	e.register(&m.Spec, func(from peer.Remote, request peer.Message, reply Reply) {
		// The call is recorded before the goroutine starts, because its cancellation may be the next message.
		ctx, finish := e.cfg.Context, func() {}
		if m.Cancelable {
			ctx, finish = e.running.add(ctx, from.Store, request.Payload)
		}
		started := reply.inBackground(ctx, func(ctx context.Context) (Message, []byte, error) {
			defer finish()
			req := m.newRequest()
			if err := req.UnmarshalVT(request.Body); err != nil {
				return nil, nil, err
			}
			return serve(ctx, from, req)
		})
		if !started {
			finish()
		}
	})
}
