package rpc

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/status"
)

// Range is a range whose leader may be on any node.
type Range interface {
	// RemoteLeader returns the store that leads the range, or zero if the request should run on this node.
	RemoteLeader() ident.StoreID
	// WaitForChange waits for one retry interval when it is passed nil. It returns an error if ctx is done.
	WaitForChange(ctx context.Context, changed <-chan struct{}) error
}

// Retry selects the errors after which OnLeader repeats a call to another node.
type Retry uint8

const (
	// RetryNever returns every error.
	RetryNever Retry = iota
	// RetryTransient retries the errors that a new leader may resolve: unavailable, unknown and timeout.
	RetryTransient
	// RetryAlways retries every error until the context is done.
	RetryAlways
)

// LeaderCall is an operation on the leader of a range.
type LeaderCall[Req, Res Message] struct {
	Range Range
	// Local runs the operation if this node leads the range. It returns false without an error if leadership has changed and the
	// operation must be routed again. It does its own waiting.
	Local func(context.Context) (done bool, err error)
	// Request returns the request for a remote leader.
	Request func() Req
	// Response, if not nil, receives the response of a remote leader. Its error is final.
	Response func(context.Context, Res) error
	// Retry applies only to an Idempotent method. Other methods are sent at most once, because even a handler's unavailable
	// does not prove that the request had no effect.
	Retry Retry
	// Resolve, if not nil, returns the range for each attempt after the first, since the previous one may have been split or
	// merged. If it returns nil, OnLeader returns its error, which may be nil.
	Resolve func() (Range, error)
}

// OnLeader runs an operation on the leader of a range: locally if this node leads it, and otherwise by calling the method.
func (m *Method[Req, Res]) OnLeader(ctx context.Context, e *Endpoint, c LeaderCall[Req, Res]) error {
	for r := c.Range; ; {
		done, err := m.attempt(ctx, e, r, &c)
		if done || err != nil {
			return err
		}
		if c.Resolve != nil {
			if r, err = c.Resolve(); r == nil || err != nil {
				return err
			}
		}
	}
}

func (m *Method[Req, Res]) attempt(ctx context.Context, e *Endpoint, r Range, c *LeaderCall[Req, Res]) (done bool, err error) {
	to := r.RemoteLeader()
	if to.IsZero() {
		return c.Local(ctx)
	}
	switch res, err := m.Call(ctx, e, to, c.Request()); {
	case err == nil && c.Response != nil:
		return true, c.Response(ctx, res)
	case err != nil && m.Idempotent && c.Retry.covers(err):
		return false, r.WaitForChange(ctx, nil)
	default:
		return true, err
	}
}

func (r Retry) covers(err error) bool {
	code := status.CodeOf(err)
	transient := code == status.Unavailable || code == status.Unknown || code == status.Timeout
	return r == RetryAlways || r == RetryTransient && transient
}
