package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// commitTransaction starts a transaction, whose payload holds its effects. It takes over the memory reserved for
// the payload, and keeps it until the response, because the decoded effects live that long.
func (c *conn) commitTransaction(f wire.Frame, held int64) error {
	a, ok, err := c.registerCoordinatorRequest(f)
	if !ok {
		c.produces.release(held)
		return err
	}
	req, payload := a.request.(*quirev1.CommitRequest), f.Payload
	c.await(a, func(ctx context.Context) (wire.Message, int64, error) {
		defer c.produces.release(held)
		if err := wire.DecodeEffects(req, payload); err != nil {
			return nil, 0, err
		}
		res, err := c.session.Transactions().Commit(ctx, req)
		return res, 0, err
	})
	return nil
}
