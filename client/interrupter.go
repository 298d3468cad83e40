package client

import (
	"context"
	"net"
	"time"
)

// interrupter aborts a blocked read when a context is done. It stays registered with the context between calls,
// because consecutive calls often share one. Only the goroutine that is currently allowed to read from the
// connection may use it.
type interrupter struct {
	done   <-chan struct{}
	cancel func() bool
	// acted is signaled once the watched context is done and the blocked read has been interrupted by setting
	// the connection's read deadline.
	acted chan struct{}
}

// watch ties reads on nc to ctx, replacing any previous context.
func (i *interrupter) watch(ctx context.Context, nc net.Conn) error {
	done := ctx.Done()
	if done == i.done {
		return nil
	}
	if err := i.stop(nc); err != nil || done == nil {
		return err
	}
	i.done, i.cancel = done, context.AfterFunc(ctx, func() {
		_ = nc.SetReadDeadline(time.Unix(1, 0)) // fails only if the connection is already closed
		i.acted <- struct{}{}
	})
	return nil
}

// stop detaches from the context and clears the read deadline if it was set.
func (i *interrupter) stop(nc net.Conn) error {
	cancel := i.cancel
	if i.done, i.cancel = nil, nil; cancel == nil || cancel() {
		return nil
	}
	<-i.acted
	return nc.SetReadDeadline(time.Time{})
}
