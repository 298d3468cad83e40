package native

import (
	"context"

	"github.com/quirelog/quire/internal/wire"
)

// coordinate has a request about a group or a queue answered, which may wait for records.
func (c *conn) coordinate(f wire.Frame) error {
	m := wire.New(f.Type)
	if err := f.Unmarshal(m); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(c.cut)
	if ok, err := c.enter(f, &request{cancel: cancel}); !ok {
		cancel(nil)
		return err
	}
	t, id := f.Type, f.ID
	c.work(func() {
		defer cancel(nil)
		stop := context.AfterFunc(c.stopping, func() { cancel(context.Cause(c.stopping)) })
		answer, err := c.metered(ctx, t, func() (wire.Message, error) { return c.broker.Ask(ctx, t, m) })
		stop()
		held := int64(0)
		if err == nil {
			held, err = c.room(c.cut, int64(answer.SizeVT()))
		}
		if err != nil {
			c.fail(t, id, told(ctx, err))
			return
		}
		c.answer(t, id, t+1, answer, nil, held, nil)
	})
	return nil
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
