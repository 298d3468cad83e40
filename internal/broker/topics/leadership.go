package topics

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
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

// EnsureLeader blocks until this process leads the range and accepts appends, taking leadership from another
// broker if necessary. Splits, merges and forced rolls need this.
func (r *Range) EnsureLeader(ctx context.Context) error {
	for {
		part := r.lock()
		if err := r.leader.Ended(); err != nil || r.leader.Serves() {
			part.FlushAndUnlock()
			return err
		}
		moved := r.watchState()
		r.leader.AcquireLeadership()
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return err
		}
	}
}

// lockServing waits until this process leads the range and accepts appends, and returns with the range lock
// held. It returns leader.ErrNotLeader if the leader is remote. Unlike EnsureLeader it never takes the range
// from another broker, which may be about to merge it.
func (r *Range) lockServing(ctx context.Context) (*replica.Driver, error) {
	for {
		part := r.lock()
		if err := r.leader.Ended(); err != nil {
			part.FlushAndUnlock()
			return nil, err
		}
		if r.leader.Serves() {
			return part, nil
		}
		moved := r.watchState()
		r.leader.DispatchQueued()
		part.FlushAndUnlock()
		if !r.RemoteLeader().IsZero() {
			return nil, leader.ErrNotLeader
		}
		if err := r.WaitForChange(ctx, moved); err != nil {
			return nil, err
		}
	}
}

// lockWritable waits until the range accepts appends and, if the topic is read by key, has a key index. It returns
// with the range lock held, or returns leader.ErrInterrupted if this process is no longer the leader, if epoch is
// nonzero and not the current one, or after a timeout, because other ranges are waiting to be compacted.
func (r *Range) lockWritable(ctx context.Context, epoch ident.Epoch) (*replica.Driver, error) {
	for began := time.Now(); time.Since(began) < leader.AppendTimeout; {
		part := r.lock()
		switch state := part.State(); {
		case r.leader.Ended() != nil, state == quorum.Idle, state == quorum.Ended, epoch != 0 && part.Epoch() != epoch:
			part.FlushAndUnlock()
			return nil, leader.ErrInterrupted
		case r.leader.Serves() && (r.leader.Keys() != nil || !r.t.Info().ReadByKey()):
			return part, nil
		}
		moved := r.watchState()
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return nil, err
		}
	}
	return nil, leader.ErrInterrupted
}

// rollOpen seals the open segment unless it is empty. Unlike rollNow, it does not reacquire leadership if
// another process has taken over.
func (r *Range) rollOpen(ctx context.Context) error {
	part, err := r.lockWritable(ctx, 0)
	if err != nil {
		return err
	}
	open, tail, _ := part.Committed()
	for now := open; now.ID == open.ID && tail.End > open.Base; now, _, _ = part.Committed() {
		moved := r.watchState()
		r.leader.RollSegment(leader.Full)
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return err
		}
		if part, err = r.lockWritable(ctx, 0); err != nil {
			return err
		}
	}
	part.FlushAndUnlock()
	return nil
}

// TransferLeadership hands the range to another process, and blocks until this process is no longer the leader.
func (r *Range) TransferLeadership(ctx context.Context, to catalog.Owner) error {
	for {
		part := r.lock()
		if s := part.State(); s != quorum.Serving && s != quorum.Frozen {
			part.FlushAndUnlock()
			return nil
		}
		r.leader.TransferLeadership(to) // ignored while leadership is already changing, so the loop repeats it
		moved := r.watchState()
		part.FlushAndUnlock()
		if err := r.WaitForChange(ctx, moved); err != nil {
			return err
		}
	}
}

// GiveAway is like TransferLeadership, but also moves an idle range, whose leadership it acquires first. It reports false if
// another broker leads the range.
func (r *Range) GiveAway(ctx context.Context, to catalog.Owner) (bool, error) {
	part, err := r.lockServing(ctx)
	if err != nil && !r.RemoteLeader().IsZero() {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	part.FlushAndUnlock()
	err = r.TransferLeadership(ctx, to)
	r.t.Refresh() // so that the next plan counts the move
	return err == nil, err
}

// IsLedLocally reports whether the range still accepts appends and no other broker is its leader. A forwarded
// request is retried only while that holds; after a split or merge, its sender must route it again.
func (r *Range) IsLedLocally() bool {
	r.t.Refresh()
	cr := r.Catalog()
	return cr.Open != nil && !r.t.Gone() && r.remoteLeaderOf(cr).IsZero()
}

// RemoteLeader returns the store that leads the range or is expected to take it over. It returns zero if that
// is the local store or if there is no candidate.
func (r *Range) RemoteLeader() ident.StoreID { return r.remoteLeaderOf(r.Catalog()) }

func (r *Range) remoteLeaderOf(cr *catalog.Range) ident.StoreID {
	if s := r.b.members.LeaderOf(cr); s != r.b.owner.Store {
		return s
	}
	return ident.StoreID{}
}

// abdicate asks the other replicas of the open segment, one at a time, to take over a range that this process
// can no longer serve, for example because its disk is full. It tries those with disk space first.
func (r *Range) abdicate() {
	b := r.b
	b.Spawn(func() {
		cr := r.Catalog()
		// If a request has succeeded since this epoch, the local catalog is stale. Another would depose the successor.
		if cr.Open == nil || b.cluster == nil || r.abdicated.Load() == uint64(cr.Epoch) {
			return
		}
		// The other nodes take over the ranges of a node that is out of service by themselves, and its catalog may be too
		// stale to show that they have.
		if b.members.Exclusion() != nil {
			return
		}
		withSpace := slices.DeleteFunc(slices.Clone(cr.Open.Replicas), b.members.Full)
		full := slices.DeleteFunc(slices.Clone(cr.Open.Replicas), func(s ident.StoreID) bool { return !b.members.Full(s) })
		for _, s := range append(withSpace, full...) {
			if s.IsZero() || s == b.owner.Store || !b.members.Alive(s) {
				continue
			}
			if _, err := rpc.TakeOver.Call(b.ctx, b.rpc, s, &peerpb.TakeRequest{Topic: r.t.id[:], Range: uint64(r.id)}); err == nil {
				r.abdicated.Store(uint64(cr.Epoch))
				return
			}
		}
	})
}
