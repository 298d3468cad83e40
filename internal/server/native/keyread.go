package native

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/server/api"
)

// pendingRead is a key read that waits for the disk or another broker. The broker's callback sends its response, so
// it needs a goroutine only if it must wait for the client's quota or the response budget.
type pendingRead struct {
	request
	c     *conn
	id    uint64
	query api.KeyRead

	mu sync.Mutex
	// ended ensures that only one response is sent. It is set by complete or abandon, whichever runs first.
	ended bool
	// interrupt cancels the goroutine that has taken over the read and will send the response. It is nil if
	// there is none.
	interrupt context.CancelCauseFunc
}

// end marks the read as ended, and reports whether this was the first call, whose caller must send the
// response. It also returns the function that cancels the read's goroutine, if there is one.
func (r *pendingRead) end() (first bool, interrupt context.CancelCauseFunc) {
	r.mu.Lock()
	defer r.mu.Unlock()
	first, r.ended = !r.ended, true
	return first, r.interrupt
}

// abandon cancels the read. A later result is dropped.
func (r *pendingRead) abandon(cause error) {
	if first, interrupt := r.end(); first {
		r.respond(nil, 0, cause)
	} else if interrupt != nil {
		interrupt(cause)
	}
}

// complete handles the result of an asynchronous read. It does not block.
func (r *pendingRead) complete(v api.KeyValue, err error) {
	c, size := r.c, len(v.Value)
	if err != nil {
		r.abandon(err)
	} else if !c.responses.try(int64(size)) {
		// The connection may already be waiting on c.tasks, so this goroutine must not be added to that
		// WaitGroup.
		r.block(func(f func()) { go f() }, c.reserveValue(r.query, v))
	} else if first, _ := r.end(); first {
		r.respond(&v, int64(size), nil)
	} else {
		c.responses.release(int64(size))
	}
}

// blockingRead is a function that finishes a key read and may block. It returns the value and the number of
// bytes that it has reserved for the response.
type blockingRead func(context.Context) (v api.KeyValue, held int64, err error)

// block runs the blocking remainder of a key read on a new goroutine, which it starts with the spawn callback,
// and sends the response. It does nothing if the read has been canceled.
func (r *pendingRead) block(spawn func(func()), read blockingRead) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.ended {
		return
	}
	ctx, cancel := context.WithCancelCause(r.c.aborted)
	r.ended, r.interrupt = true, cancel
	spawn(func() {
		defer cancel(nil)
		v, held, err := read(ctx)
		r.respond(&v, held, errOrCause(ctx, err))
	})
}

func (r *pendingRead) respond(v *api.KeyValue, held int64, err error) {
	if err != nil {
		r.c.fail(wire.TypeReadKeyRequest, r.id, err)
		return
	}
	answer, value := keyResponse(v)
	r.c.respond(wire.TypeReadKeyRequest, r.id, wire.TypeReadKeyResponse, answer, value, held, nil)
}

// readReserved reads a key and reserves memory for the response that will carry its value.
func (c *conn) readReserved(ctx context.Context, q api.KeyRead) (api.KeyValue, int64, error) {
	v, err := c.session.Keys().Read(ctx, q)
	if err != nil {
		return v, 0, err
	}
	if size := int64(len(v.Value)); c.responses.try(size) {
		return v, size, nil
	}
	return c.reserveValue(q, v)(ctx)
}

// reserveValue returns a function that blocks until there is room for v in the response budget. A large value
// is dropped and read again after the wait, so that a waiting request holds little memory.
func (c *conn) reserveValue(q api.KeyRead, v api.KeyValue) blockingRead {
	size := len(v.Value)
	if size <= maxPoll {
		return func(context.Context) (api.KeyValue, int64, error) {
			held, err := c.reserveResponse(c.aborted, int64(size))
			return v, held, err
		}
	}
	return func(ctx context.Context) (api.KeyValue, int64, error) {
		held, err := c.reserveResponse(ctx, int64(size))
		if err != nil {
			return api.KeyValue{}, 0, err
		}
		again, err := c.session.Keys().ReadAgain(ctx, q, size)
		if err != nil {
			c.responses.release(held)
			return again, 0, err
		}
		return again, held, nil
	}
}
