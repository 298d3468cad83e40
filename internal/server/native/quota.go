package native

import (
	"context"

	"github.com/quirelog/quire/internal/auth/quota"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/wire"
)

// admitWrite applies the client's write quota by blocking the reader. This keeps writes in order, and makes
// them queue in the client's memory rather than the broker's.
func (c *conn) admitWrite(use quota.Use) error {
	if c.meter == nil {
		return nil
	}
	c.flushStaged()
	return c.meter.Admit(c.stopping, use)
}

func useOf(deletes bool) quota.Use {
	if deletes {
		return quota.Free
	}
	return quota.Write
}

func (c *conn) countDelivery(d *logreader.Delivery) {
	if c.meter != nil {
		c.meter.CountRead(int(deliverySize(d)))
	}
}

// metered calls the given function to get a response. It applies the read quota if responses to type t contain
// records or values.
func (c *conn) metered(ctx context.Context, t wire.Type, answer func() (wire.Message, error)) (wire.Message, error) {
	if c.meter == nil || t != wire.TypeClaimRequest && t != wire.TypeListDeadLettersRequest && t != wire.TypeScanKeysRequest {
		return answer()
	}
	if err := c.meter.Admit(ctx, quota.Read); err != nil {
		return nil, err
	}
	m, err := answer()
	if err == nil {
		c.meter.CountRead(m.SizeVT())
	}
	return m, err
}
