package topics

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/replica"
	"github.com/quirelog/quire/status"
)

// watchState returns a channel that is closed at the next change of the range's leadership state. The caller
// must hold the range lock.
func (r *Range) whenMoved() <-chan struct{} {
	if r.moved == nil {
		r.moved = make(chan struct{})
	}
	return r.moved
}

// WaitForChange blocks until the channel is closed or one retry interval has passed; a nil channel waits for
// the full interval. It returns an error if ctx is done or the broker is closed.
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

// waitError returns the error for a wait that was ended by ctx: leader.ErrNoLeader if that is the cause, and
// canceled otherwise.
func gaveUp(ctx context.Context) error {
	if cause := context.Cause(ctx); errors.Is(cause, leader.ErrNoLeader) {
		return leader.ErrNoLeader
	}
	return status.New(status.Canceled, "waiting for the leader of a range was canceled: %w", ctx.Err())
}

// ensureLeader blocks until this process leads the range and accepts appends, taking leadership from another
// broker if necessary. Splits, merges and forced rolls need this.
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

// EnsureLeader acquires leadership of the range, if necessary, and blocks until this process accepts appends.
func (r *Range) Lead(ctx context.Context) error { return r.serve(ctx) }

// lockServing waits until this process leads the range and accepts appends, and returns with the range lock
// held. It returns leader.ErrNotLeader if the leader is remote. Unlike ensureLeader it never takes the range
// from another broker, which may be about to merge it.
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
