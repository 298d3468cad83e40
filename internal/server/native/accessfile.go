package native

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// accessFile starts a request whose payload is an access file. It takes over the memory reserved for the
// payload.
func (c *conn) accessFile(f wire.Frame, held int64) error {
	a, ok, err := c.registerCoordinatorRequest(f)
	if !ok {
		c.produces.release(held)
		return err
	}
	file := f.Payload
	c.await(a, func(ctx context.Context) (wire.Message, int64, error) {
		defer c.produces.release(held)
		res, err := c.session.Admin().AccessFile(ctx, a.request.(*quirev1.AccessFileRequest), file)
		return res, 0, err
	})
	return nil
}
