package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/status"
)

// handlerCall is one call of a handler, within the time limits of a worker.
//
// The handler runs on the caller's goroutine, which it may block for ever or end with runtime.Goexit. So the result is not
// returned but passed to finish: by that goroutine or, if the handler is abandoned, by the goroutine of a timer.
type handlerCall struct {
	w      *worker
	ctx    lazyContext
	finish func(error)
	// stopped is set if the worker's shutdown has canceled the handler, and finished once finish is called.
	stopped, finished atomic.Bool
	// older and newer belong to runningCalls.
	older, newer *handlerCall
}

// newCall returns a call whose context is derived from parent. The caller must run it.
func (w *worker) newCall(parent context.Context, finish func(error)) *handlerCall {
	c := &handlerCall{w: w, finish: finish, ctx: lazyContext{parent: parent, cause: w.timedOut}}
	if w.cfg.timeout > 0 {
		c.ctx.deadline = time.Now().Add(w.cfg.timeout)
	}
	return c
}

// call runs a handler on its own goroutine and returns its result. After ErrHandlerTimeout or errWorkerStopped, the handler may
// still be running.
func (w *worker) call(parent context.Context, handle func(context.Context) error) error {
	result := make(chan error, 1)
	go w.newCall(parent, func(err error) { result <- err }).run(handle)
	return <-result
}

// run calls handle, and then finish unless the handler was abandoned.
func (c *handlerCall) run(handle func(context.Context) error) {
	limited := c.w.cfg.hasTimeouts()
	if limited {
		c.w.calls.add(c)
	}
	guardHandler(func() error { return handle(&c.ctx) }, func(err error) {
		if limited {
			c.w.calls.remove(c)
		}
		if c.ctx.cancel(); c.finished.CompareAndSwap(false, true) {
			c.finish(c.resultOf(err))
		} else {
			c.w.abandoned.Add(-1)
		}
	})
}

// stop cancels the handler at the worker's shutdown deadline.
func (c *handlerCall) stop() {
	c.stopped.Store(!c.ctx.expired())
	c.ctx.cancel()
	time.AfterFunc(cancelGrace, c.abandon)
}

// abandon finishes the call without its handler, unless that has returned.
func (c *handlerCall) abandon() {
	if c.finished.CompareAndSwap(false, true) {
		c.w.abandoned.Add(1)
		c.finish(c.resultOf(nil))
	}
}

// untilAbandoned returns how much longer a handler with a timeout may take to return.
func (c *handlerCall) untilAbandoned() time.Duration {
	return time.Until(c.ctx.deadline.Add(cancelGrace))
}

// resultOf returns the result of a call whose handler has returned err. A nil from a handler whose time is up is ignored, because
// it may only mean that the handler noticed the cancellation.
func (c *handlerCall) resultOf(err error) error {
	switch {
	case c.stopped.Load():
		return errWorkerStopped
	case !c.ctx.expired():
		return err
	}
	if _, fromClient := errors.AsType[*status.Error](err); fromClient && isWaitError(err) {
		return err // the handler spent its time waiting for the cluster
	}
	return c.w.timedOut
}
