package native

import (
	"context"
	"net"
	"time"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/server/api"
)

// maxPoll limits the bytes that a long poll may read without first reserving memory for the response.
const maxPoll = 64 << 10

// fetch starts a fetch request on its own goroutine.
func (c *conn) fetch(f wire.Frame) error {
	var m quirev1.FetchRequest
	if err := f.Unmarshal(&m); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(c.aborted)
	if ok, err := c.register(f, &request{cancel: cancel}); !ok {
		cancel(nil)
		return err
	}
	c.adviseRoute(&m)
	id := f.ID
	m.ForGroup = c.members.isForGroup(&m)
	c.tasks.Go(func() {
		defer cancel(nil)
		req := fetchRequest(&m)
		req.Compression = compressionFor(c.nc.RemoteAddr())
		var valuesFrom string
		if m.WithValuesFrom {
			var err error
			if valuesFrom, err = c.session.Log().ValuesFrom(ctx, m.Topic); err != nil {
				c.fail(wire.TypeFetchRequest, id, err)
				return
			}
		}
		d, held, err := c.read(ctx, cancel, req)
		if err != nil {
			c.fail(wire.TypeFetchRequest, id, err)
			return
		}
		message, payload := delivery(&d)
		message.ValuesFrom = valuesFrom
		c.respond(wire.TypeFetchRequest, id, wire.TypeDelivery, message, payload, held, d.Release)
	})
	return nil
}

// compressionFor returns the compression of the batches that the broker converts for a client. On the same machine, compressing
// them would cost more than copying them.
func compressionFor(client net.Addr) batch.Compression {
	if tcp, ok := client.(*net.TCPAddr); ok && !tcp.IP.IsLoopback() {
		return batch.S2
	}
	return batch.None
}

// read performs a fetch and returns the delivery and the response budget reserved for it.
//
// The budget is reserved before reading, so a client that requests a lot and reads nothing blocks its own
// fetches instead of filling memory. A long poll cannot hold a reservation while it waits, so it waits without
// one and reads at most maxPoll bytes. A larger result is discarded and read again with a reservation.
func (c *conn) read(
	ctx context.Context, cancel context.CancelCauseFunc, req api.FetchRequest,
) (api.Delivery, int64, error) {
	end := time.Now().Add(req.Wait)
	session, err := c.session.Admit(ctx, api.Read)
	if err != nil {
		return api.Delivery{}, 0, err
	}
	for {
		d, held, err := c.readNow(ctx, session.Log(), req)
		left := time.Until(end)
		if err != nil || !empty(&d) || left <= 0 {
			return d, held, err
		}
		c.responses.release(held)
		if d.Cursor != "" {
			req.Start = api.Start{Kind: api.StartCursor, Cursor: d.Cursor}
			req.Skipped = req.Skipped || d.Scanned > 0
		}
		first, fits, err := c.poll(ctx, cancel, session.Log(), req, left)
		if err != nil {
			return first, 0, err
		}
		if fits {
			held, err := c.reserveResponse(ctx, deliverySize(&first))
			return first, held, err
		}
	}
}

// readNow reserves memory for the response and fetches the available records without waiting for new ones.
func (c *conn) readNow(ctx context.Context, log api.Log, req api.FetchRequest) (api.Delivery, int64, error) {
	room := int64(api.MaxFetchBytes)
	if req.MaxBytes > 0 {
		room = min(room, int64(req.MaxBytes))
	}
	held, err := c.reserveResponse(ctx, room)
	if err != nil {
		return api.Delivery{}, 0, err
	}
	req.Wait = 0
	d, err := log.Fetch(ctx, req)
	if err != nil {
		c.responses.release(held)
		return d, 0, errOrCause(ctx, err)
	}
	if size := deliverySize(&d); size < held {
		c.responses.release(held - size)
		held = size
	}
	return d, held, nil
}

func empty(d *api.Delivery) bool { return len(d.Slices) == 0 && d.Gap == nil }

// poll waits for the first record, and reports whether the fetched records fit into maxPoll bytes. It ends
// early if the connection is stopping.
func (c *conn) poll(
	ctx context.Context, cancel context.CancelCauseFunc, log api.Log, req api.FetchRequest, wait time.Duration,
) (api.Delivery, bool, error) {
	stop := context.AfterFunc(c.stopping, func() { cancel(context.Cause(c.stopping)) })
	defer stop()
	req.Wait = wait
	if req.MaxBytes == 0 || req.MaxBytes > maxPoll {
		req.MaxBytes = maxPoll
	}
	d, fits, err := log.FetchWithin(ctx, req, maxPoll-sliceCost)
	return d, fits, errOrCause(ctx, err)
}

// reserveResponse blocks until it has reserved n bytes of response budget, and returns the amount reserved.
func (c *conn) reserveResponse(ctx context.Context, n int64) (int64, error) {
	if c.responses.wouldBlock(n) {
		c.srv.metrics.limit(limitQueuedBytes)
	}
	n, err := c.responses.acquire(ctx, n)
	if err == nil && c.aborted.Err() != nil {
		// The reservation may have succeeded only because aborting the connection freed its memory. Check
		// c.aborted directly, because the cancellation may not have reached ctx yet.
		c.responses.release(n)
		return 0, context.Cause(c.aborted)
	}
	return n, err
}

// errOrCause returns ctx's cause if err is non-nil and ctx is done. Otherwise it returns err.
func errOrCause(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
