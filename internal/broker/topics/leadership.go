package topics

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/status"
)

// watchState returns a channel that is closed at the next change of the range's leadership state. The caller
// must hold the range lock.
func (r *Range) watchState() <-chan struct{} {
	if r.stateChanged == nil {
		r.stateChanged = make(chan struct{})
	}
	return r.stateChanged
}

// WaitForChange blocks until the channel is closed or one retry interval has passed; a nil channel waits for
// the full interval. It returns an error if ctx is done or the broker is closed.
func (r *Range) WaitForChange(ctx context.Context, moved <-chan struct{}) error {
	timer := time.NewTimer(leader.RetryInterval)
	defer timer.Stop()
	select {
	case <-moved:
	case <-timer.C:
	case <-ctx.Done():
		return r.b.ExplainNoLeader(WaitError(ctx))
	case <-r.b.ctx.Done():
		return errClosed
	}
	return nil
}

// ExplainNoLeader replaces leader.ErrNoLeader if the cause lies with this broker: it is a single node, which has no
// other replicas to wait for, or it is out of service. It returns other errors unchanged.
func (b *Manager) ExplainNoLeader(err error) error {
	switch {
	case err == nil || !errors.Is(err, leader.ErrNoLeader):
		return err
	case b.cluster == nil:
		return errLoading
	}
	return cmp.Or(b.cluster.CheckInService(), err)
}

// errLoading is the error for a request that timed out waiting for a range on a single-node broker.
var errLoading = status.New(status.Unavailable, "the range is not ready yet: the broker is still loading it, or its disk is slow")

// WaitError returns the error for a wait that ctx ended. If the cause of the cancellation is an unavailable error, such
// as leader.ErrNoLeader or a server's shutdown, it returns that cause, so that the client retries. Otherwise it returns
// a canceled error.
func WaitError(ctx context.Context) error {
	if cause := context.Cause(ctx); status.CodeOf(cause) == status.Unavailable {
		return cause
	}
	return status.New(status.Canceled, "waiting for the leader of a range was canceled: %w", ctx.Err())
}

// ensureLeader blocks until this process leads the range and accepts appends, taking leadership from another
// broker if necessary. Splits, merges and forced rolls need this.
func (r *Range) ensureLeader(ctx context.Context) error {
	for {
		part := r.lock()
		if err := r.Ended(); err != nil || r.Serves() {
			part.FlushAndUnlock()
			return err
		}
		moved := r.watchState()
		r.AcquireLeadership()
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return err
		}
	}
}

// EnsureLeader acquires leadership of the range, if necessary, and blocks until this process accepts appends.
func (r *Range) EnsureLeader(ctx context.Context) error { return r.ensureLeader(ctx) }

// lockServing waits until this process leads the range and accepts appends, and returns with the range lock
// held. It returns leader.ErrNotLeader if the leader is remote. Unlike ensureLeader it never takes the range
// from another broker, which may be about to merge it.
func (r *Range) lockServing(ctx context.Context) (*replica.Driver, error) {
	for {
		part := r.lock()
		if err := r.Ended(); err != nil {
			part.FlushAndUnlock()
			return nil, err
		}
		if r.Serves() {
			return part, nil
		}
		moved := r.watchState()
		r.DispatchQueued()
		part.FlushAndUnlock()
		if !r.RemoteLeader().IsZero() {
			return nil, leader.ErrNotLeader
		}
		if err := r.WaitForChange(ctx, moved); err != nil {
			return nil, err
		}
	}
}
