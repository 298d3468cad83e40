package client

import (
	"context"
	"sync"
	"time"
)

// lazyContext is a cancelable context with an optional deadline, which is created when it is first used. The timer and the
// allocations of a standard context cost more than a short handler does.
type lazyContext struct {
	parent context.Context
	// deadline is zero if there is none. Once it has passed, cause is the result of context.Cause.
	deadline time.Time
	cause    error

	mu            sync.Mutex
	created       context.Context
	cancelCreated context.CancelFunc
	// canceled is set if cancel was called before the deadline and before the first use.
	canceled bool
}

func (c *lazyContext) Deadline() (time.Time, bool) {
	if earlier, ok := c.parent.Deadline(); c.deadline.IsZero() || ok && earlier.Before(c.deadline) {
		return earlier, ok
	}
	return c.deadline, true
}

func (c *lazyContext) Done() <-chan struct{} { return c.create().Done() }

// Value needs the standard context, because context.Cause and derived contexts find it through a private key.
func (c *lazyContext) Value(key any) any { return c.create().Value(key) }

func (c *lazyContext) Err() error {
	c.mu.Lock()
	unused := c.created == nil && !c.canceled
	c.mu.Unlock()
	if unused && !c.expired() && c.parent.Err() == nil {
		return nil
	}
	return c.create().Err()
}

// String keeps fmt from reading the fields without the lock.
func (c *lazyContext) String() string { return "quire handler context" }

func (c *lazyContext) expired() bool { return !c.deadline.IsZero() && time.Until(c.deadline) <= 0 }

func (c *lazyContext) create() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.created != nil:
	case c.canceled:
		c.created, c.cancelCreated = context.WithCancel(c.parent)
		c.cancelCreated()
	case c.deadline.IsZero():
		c.created, c.cancelCreated = context.WithCancel(c.parent)
	default:
		c.created, c.cancelCreated = context.WithDeadlineCause(c.parent, c.deadline, c.cause)
	}
	return c.created
}

func (c *lazyContext) cancel() {
	c.mu.Lock()
	cancel := c.cancelCreated
	if cancel == nil && !c.expired() {
		c.canceled = true
	}
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}
