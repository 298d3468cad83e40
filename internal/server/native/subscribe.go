package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// subscribe starts a subscription on its own goroutine.
func (c *conn) subscribe(f wire.Frame) error {
	var m quirev1.SubscribeRequest
	if err := f.Unmarshal(&m); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(c.stopping)
	w := &window{}
	if ok, err := c.register(f, &request{cancel: cancel, window: w}); !ok {
		cancel(nil)
		return err
	}
	w.grant(m.GetCredit().GetRecords(), m.GetCredit().GetBytes())
	id := f.ID
	c.tasks.Go(func() {
		defer cancel(nil)
		c.fail(wire.TypeSubscribeRequest, id, errOrCause(ctx, c.push(ctx, id, w, &m)))
	})
	return nil
}

// push sends deliveries until the subscription ends, and returns the error that ended it.
func (c *conn) push(ctx context.Context, id uint64, w *window, m *quirev1.SubscribeRequest) error {
	req, err := subscribeRequest(m)
	if err != nil {
		return err
	}
	req.Memory, req.Compression = responseMemory{c}, compressionFor(c.nc.RemoteAddr())
	sub, err := c.session.Log().Subscribe(ctx, req)
	if err != nil {
		return err
	}
	defer sub.Close()
	w.attach(sub)
	for {
		// Backpressure: do not read more records while the response budget is exhausted.
		some, err := c.reserveResponse(ctx, 1)
		if err != nil {
			return err
		}
		c.responses.release(some)
		d, err := sub.Next(ctx)
		if err != nil {
			return err
		}
		if err := c.pushOne(ctx, id, &d); err != nil {
			return err
		}
	}
}

func (c *conn) pushOne(ctx context.Context, id uint64, d *api.Delivery) error {
	held := int64(d.Reserved)
	if held == 0 {
		var err error
		if held, err = c.reserveResponse(ctx, deliverySize(d)); err != nil {
			return err
		}
	}
	message, payload := delivery(d)
	return c.out.add(wire.TypeDelivery, id, message, payload, held, d.Release)
}

// responseMemory charges the deliveries of a subscription or a claim to its connection's response budget. A delivery
// always fits, because it is smaller than a frame and the budget holds at least one frame.
type responseMemory struct{ c *conn }

func (m responseMemory) TryReserve(n int) bool { return m.c.responses.try(int64(n)) }

func (m responseMemory) Reserve(ctx context.Context, n int) error {
	_, err := m.c.reserveResponse(ctx, int64(n))
	return err
}

func (m responseMemory) Release(n int) { m.c.responses.release(int64(n)) }
