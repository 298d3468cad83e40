package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/status"
)

// commitTransaction starts handling a commit request, whose payload holds the transaction's effects. It takes over the
// held bytes that were reserved for the payload, and releases them only when the commit returns, because the decoded
// effects are in use until then.
func (c *conn) commitTransaction(f wire.Frame, held int64) error {
	a, ok, err := c.registerCoordinatorRequest(f)
	if !ok {
		c.produces.release(held)
		return err
	}
	req, payload := a.request.(*quirev1.CommitRequest), f.Payload
	c.await(a, func(ctx context.Context) (wire.Message, int64, error) {
		defer func() { c.produces.release(held) }()
		err := wire.DecodeEffects(req, payload, func(structBytes int) error {
			extra, err := c.reserveDecoded(int64(structBytes), held)
			held += extra
			return err
		})
		if err != nil {
			return nil, 0, err
		}
		res, err := c.session.Transactions().Commit(ctx, req)
		return res, 0, err
	})
	return nil
}

// unreservedStructBytes is how much memory the decoded effects may take without a reservation. It equals the limit on a
// request's message, which is not reserved either.
const unreservedStructBytes = maxMessage

// reserveDecoded reserves memory for the decoded effects of a request that has already reserved held bytes, and returns
// the additional amount. It fails instead of waiting for memory, because requests that each hold a payload could
// otherwise deadlock.
func (c *conn) reserveDecoded(structBytes, held int64) (int64, error) {
	extra := min(structBytes, min(c.produces.own.Size(), c.produces.shared.Size())-held)
	switch {
	case structBytes <= unreservedStructBytes || extra <= 0:
		return 0, nil
	case c.produces.try(extra):
		return extra, nil
	}
	c.srv.metrics.limit(limitProduceBytes)
	return 0, status.New(status.Overloaded, "the broker has no memory for the transaction's effects, which need %d bytes", structBytes)
}
