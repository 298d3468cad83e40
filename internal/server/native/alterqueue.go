package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// alterQueue starts a request whose payload, if any, holds restored jobs. It takes over the memory reserved for the payload.
func (c *conn) alterQueue(f wire.Frame, held int64) error {
	a, ok, err := c.registerCoordinatorRequest(f)
	if !ok {
		c.produces.release(held)
		return err
	}
	if len(f.Payload) > 0 {
		a.request.(*quirev1.AlterQueueRequest).RestoredJobs = f.Payload
	}
	c.await(a, func(ctx context.Context) (wire.Message, int64, error) {
		defer c.produces.release(held)
		return c.dispatch(ctx, a.typ, a.request)
	})
	return nil
}
