package native

import (
	"context"

	"github.com/quirelog/quire/internal/wire"
)

// coordinate has a request about a group or a queue answered, which may wait for records.
func (c *conn) coordinate(f wire.Frame) error {
	a, ok, err := c.enterAsked(f)
	if ok {
		c.ask(a)
	}
	return err
}

// asked is such a request in flight.
type asked struct {
	typ     wire.Type
	id      uint64
	request wire.Message
	ctx     context.Context
	cancel  context.CancelCauseFunc
}

// enterAsked is enter for such a request.
func (c *conn) enterAsked(f wire.Frame) (a asked, ok bool, err error) {
	a = asked{typ: f.Type, id: f.ID, request: wire.New(f.Type)}
	if err := f.Unmarshal(a.request); err != nil {
		return a, false, err
	}
	a.ctx, a.cancel = context.WithCancelCause(c.cut)
	if ok, err = c.enter(f, &request{cancel: a.cancel}); !ok {
		a.cancel(nil)
	}
	return a, ok, err
}

func (c *conn) ask(a asked) {
	c.await(a, func(ctx context.Context) (wire.Message, error) {
		return c.metered(ctx, a.typ, func() (wire.Message, error) { return c.broker.Ask(ctx, a.typ, a.request) })
	})
}

// await has another goroutine wait for an answer and send it.
func (c *conn) await(a asked, wait func(context.Context) (wire.Message, error)) {
	c.work(func() {
		defer a.cancel(nil)
		stop := context.AfterFunc(c.stopping, func() { a.cancel(context.Cause(c.stopping)) })
		answer, err := wait(a.ctx)
		stop()
		held := int64(0)
		if err == nil {
			held, err = c.room(c.cut, int64(answer.SizeVT()))
		}
		if err != nil {
			c.fail(a.typ, a.id, told(a.ctx, err))
			return
		}
		c.answer(a.typ, a.id, a.typ+1, answer, nil, held, nil)
	})
}

// work runs a request in another goroutine. The first one stays for later requests, since a new one spends a tenth of a
// claim on growing its stack. Only the reader calls it.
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
