package topics

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/replica"
	"github.com/quirelog/quire/status"
)

// whenMoved gives a channel that is closed when the range becomes something else as a
// leader. The caller has the lock.
func (r *Range) whenMoved() <-chan struct{} {
	if r.moved == nil {
		r.moved = make(chan struct{})
	}
	return r.moved
}

// Await waits for a change of the range, or a while.
func (r *Range) Await(ctx context.Context, moved <-chan struct{}) error {
	timer := time.NewTimer(leader.Retry)
	defer timer.Stop()
	select {
	case <-moved:
	case <-timer.C:
	case <-ctx.Done():
		if r.b.cluster == nil && errors.Is(context.Cause(ctx), leader.ErrNoLeader) {
			return errLoading
		}
		return gaveUp(ctx)
	case <-r.b.ctx.Done():
		return errClosed
	}
	return nil
}

// errLoading replaces leader.ErrNoLeader on a single broker, which has no replicas to wait for.
var errLoading = status.New(status.Unavailable, "the range is not ready yet: the broker is still loading it, or its disk is slow")

// gaveUp is why a wait for a range ended with its context.
func gaveUp(ctx context.Context) error {
	if cause := context.Cause(ctx); errors.Is(cause, leader.ErrNoLeader) {
		return leader.ErrNoLeader
	}
	return status.New(status.Canceled, "waiting for the leader of a range was canceled: %w", ctx.Err())
}

// serve returns when this process is the leader of the range and takes appends; it
// is one of a change of the topic's ranges.
func (r *Range) serve(ctx context.Context) error {
	for {
		part := r.lock()
		if err := r.Ended(); err != nil || r.Serves() {
			part.Unlock()
			return err
		}
		moved := r.whenMoved()
		r.Claim()
		part.Unlock()
		if err := r.Await(ctx, moved); err != nil {
			return err
		}
	}
}

// Lead returns when this process leads the range.
func (r *Range) Lead(ctx context.Context) error { return r.serve(ctx) }

// served takes the range's lock when this process is its leader and takes appends. Unlike
// serve it takes the range from nobody: another broker may be about to merge it.
func (r *Range) served(ctx context.Context) (*replica.Range, error) {
	for {
		part := r.lock()
		if err := r.Ended(); err != nil {
			part.Unlock()
			return nil, err
		}
		if r.Serves() {
			return part, nil
		}
		moved := r.whenMoved()
		r.Find()
		part.Unlock()
		if !r.Elsewhere().IsZero() {
			return nil, leader.ErrNotLeader
		}
		if err := r.Await(ctx, moved); err != nil {
			return nil, err
		}
	}
}
