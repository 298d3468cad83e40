package api

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// Operation is an administrative operation: who may perform it, how it is audited, how each protocol names it, and what
// it does. Most operations are built with bind, which adds a handler. Those with rules of their own, such as a listing
// that omits hidden topics, have a method instead.
type Operation struct {
	Permission Permission
	// Audit is the action in the audit log. It is empty if the operation changes nothing.
	Audit string
	// Frame is the request type of the native protocol. bind sets it.
	Frame wire.Type
	// Route is the HTTP method and path, or empty if there is none. Summary describes it in the OpenAPI document.
	Route, Summary string
	// View renders the response over HTTP. It is nil if the response has no body, or if the server renders it.
	View *View
	// FromPath, if not nil, returns the request for the route, whose path holds all of its arguments.
	FromPath func(Path) wire.Message

	// selects and do are nil for an operation without a handler.
	selects func(wire.Message) bool
	do      func(context.Context, *Session, wire.Message) (wire.Message, error)
}

// Path returns the value of a wildcard in the path of a route, such as "topic" or "node".
type Path func(wildcard string) string

// View is the JSON form of an operation's response.
type View struct {
	Render func(response wire.Message) any
	// Example is a value of the type that Render returns, for the OpenAPI document.
	Example any
}

// shownAs returns the View that a function of package view provides.
func shownAs[Res wire.Message, V any](render func(Res) V) *View {
	return &View{Render: func(m wire.Message) any { return render(m.(Res)) }, Example: *new(V)}
}

// handler describes how an operation serves requests of type Req. Only run is required.
type handler[Req wire.Message] struct {
	// selects reports whether a request is for this operation. It is needed if several operations share a message.
	selects func(Req) bool
	// target returns the name that is checked and audited. For a permission on a topic it must point into the request,
	// because the name is replaced with the resolved one before run is called.
	target func(Req) *string
	// fromPath becomes Operation.FromPath.
	fromPath func(Path) Req
	// run performs a request that has been authorized. A nil response stands for an empty one.
	run func(context.Context, *Session, Req) (wire.Message, error)
}

// bind returns op with a handler, which runs between the permission check and the audit entry.
func bind[Req wire.Message](op Operation, h handler[Req]) *Operation {
	row := wire.RequestOf(*new(Req))
	if op.Permission.OnTopic() && h.target == nil {
		panic("api: no topic to authorize in " + row.Type.String())
	}
	op.Frame = row.Type
	op.selects = func(m wire.Message) bool {
		req, ok := m.(Req)
		return ok && (h.selects == nil || h.selects(req))
	}
	if h.fromPath != nil {
		op.FromPath = func(p Path) wire.Message { return h.fromPath(p) }
	}
	op.do = func(ctx context.Context, s *Session, m wire.Message) (res wire.Message, err error) {
		req, target := m.(Req), new("")
		if h.target != nil {
			target = h.target(req)
		}
		err = s.aboutRequest(req).perform(&op, target, func() (err error) {
			res, err = h.run(ctx, s, req)
			return err
		})
		switch {
		case err != nil:
			return nil, err
		case res == nil:
			return wire.New(row.Response), nil
		}
		return res, nil
	}
	return &op
}

// OperationOf returns the operation whose handler serves a request.
func OperationOf(req wire.Message) (*Operation, error) {
	for _, op := range Operations {
		if op.selects != nil && op.selects(req) {
			return op, nil
		}
	}
	return nil, status.New(status.NotSupported, "this broker does not support this kind of %v: upgrade the broker", req.ProtoReflect().Descriptor().Name())
}

// Do checks the client's permission, runs the handler and audits the outcome. op must be the result of OperationOf for
// req, which Do may modify.
func (op *Operation) Do(ctx context.Context, s *Session, req wire.Message) (wire.Message, error) {
	return op.do(ctx, s, req)
}
