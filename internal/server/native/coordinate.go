package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// coordinate starts a group or queue request, which may block waiting for records.
func (c *conn) coordinate(f wire.Frame) error {
	a, ok, err := c.registerCoordinatorRequest(f)
	if ok {
		c.callCoordinator(a)
	}
	return err
}

// coordinatorRequest is a group or queue request in flight.
type coordinatorRequest struct {
	typ     wire.Type
	id      uint64
	request wire.Message
	ctx     context.Context
	cancel  context.CancelCauseFunc
}

// explain returns the error to send for a failed request. If the request was canceled, that is the reason for the
// cancellation, such as a shutdown. The reason's own code would tell the client that the request had no effect, so a
// write that may have been applied gets status.Unknown.
func (a *coordinatorRequest) explain(err error) error {
	switch {
	case a.ctx.Err() == nil:
		return err
	case wire.Lookup(a.typ).Mutates && status.Lookup(status.CodeOf(err)).Outcome == status.MaybeApplied:
		return status.New(status.Unknown, "the request was interrupted and may have been applied: %w", context.Cause(a.ctx))
	}
	return context.Cause(a.ctx)
}

// registerCoordinatorRequest decodes a group or queue request and adds it to the requests in flight. ok is
// false if the request must not be served, for example because too many are in flight. A non-nil error is a
// protocol violation.
func (c *conn) registerCoordinatorRequest(f wire.Frame) (a coordinatorRequest, ok bool, err error) {
	a = coordinatorRequest{typ: f.Type, id: f.ID, request: wire.New(f.Type)}
	if err := f.Unmarshal(a.request); err != nil {
		return a, false, err
	}
	c.adviseRoute(a.request)
	a.ctx, a.cancel = context.WithCancelCause(c.aborted)
	if ok, err = c.register(f, &request{cancel: a.cancel}); !ok {
		a.cancel(nil)
	}
	return a, ok, err
}

func (c *conn) callCoordinator(a coordinatorRequest) {
	c.await(a, func(ctx context.Context) (wire.Message, int64, error) { return c.dispatch(ctx, a.typ, a.request) })
}

// await calls the given blocking function on another goroutine and sends its result as the response to the
// request. The function also returns the number of bytes that it has reserved for the response; if that is 0,
// await reserves them.
func (c *conn) await(a coordinatorRequest, wait func(context.Context) (wire.Message, int64, error)) {
	c.work(func() {
		defer a.cancel(nil)
		stop := context.AfterFunc(c.stopping, func() { a.cancel(context.Cause(c.stopping)) })
		answer, held, err := wait(a.ctx)
		stop()
		if err == nil && held == 0 {
			held, err = c.reserveResponse(c.aborted, int64(answer.SizeVT()))
		}
		if err != nil {
			c.fail(a.typ, a.id, a.explain(err))
			return
		}
		c.respond(a.typ, a.id, a.typ+1, answer, nil, held, nil)
	})
}

// work runs a function on another goroutine. The first goroutine that it starts stays alive and is reused
// whenever it is idle, because growing a new goroutine's stack takes about a tenth of the CPU time of a queue
// claim request. Only the connection's reader goroutine may call work.
func (c *conn) work(request func()) {
	if c.worker != nil {
		select {
		case c.worker <- request:
		default:
			c.tasks.Go(request)
		}
		return
	}
	c.worker = make(chan func())
	c.tasks.Go(func() {
		for {
			request()
			select {
			case request = <-c.worker:
			case <-c.stopping.Done():
				return
			}
		}
	})
}
