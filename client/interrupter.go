package client

import (
	"context"
	"net"
	"time"
)

// interrupter has reads fail when a context has ended. It stays from call to call, since many come with the same. Only who has the
// job of reading touches it.
type interrupter struct {
	done   <-chan struct{}
	cancel func() bool
	// acted gets a token when the context has ended, and the deadline is set.
	acted chan struct{}
}

// watch goes by ctx from now on.
func (i *interrupter) watch(ctx context.Context, nc net.Conn) error {
	done := ctx.Done()
	if done == i.done {
		return nil
	}
	if err := i.stop(nc); err != nil || done == nil {
		return err
	}
	i.done, i.cancel = done, context.AfterFunc(ctx, func() {
		_ = nc.SetReadDeadline(time.Unix(1, 0)) // a connection that is gone needs none
		i.acted <- struct{}{}
	})
	return nil
}

// stop lets reads wait again for as long as it takes.
func (i *interrupter) stop(nc net.Conn) error {
	cancel := i.cancel
	if i.done, i.cancel = nil, nil; cancel == nil || cancel() {
		return nil
	}
	<-i.acted
	return nc.SetReadDeadline(time.Time{})
}
