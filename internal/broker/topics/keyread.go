package topics

import (
	"context"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/replica"
	"github.com/quirelog/quire/status"
)

// This file lets package kv read keys under the range lock, and confirms that such reads are linearizable.

// Freshness is the consistency level of a read.
type Freshness uint8

const (
	// ByLease reads are served under the leader's lease. They see every write acknowledged before the read,
	// provided that no broker's clock runs much faster than the others.
	ByLease Freshness = iota
	// ByQuorum reads do not depend on clocks: a majority confirms that no other broker can have written.
	ByQuorum
	// Stale reads are served from the local replica, if there is one, without a leader. They may miss recent
	// writes.
	Stale
)

// LockForRead locks the range if this process is the leader and its key index is ready. Otherwise it waits
// briefly and returns nil without the lock, and the caller should retry unless there is an error.
func (r *Range) LockForRead(ctx context.Context) (*replica.Driver, error) {
	part := r.lock()
	if r.leader.Keys() != nil && r.leader.Ended() == nil {
		if _, _, serving := part.Committed(); serving {
			return part, nil
		}
	}
	moved := r.watchState()
	r.leader.DispatchQueued()
	part.FlushAndUnlock()
	return nil, r.WaitForChange(ctx, moved)
}

// confirmLeadership reports whether this process is still the leader. If it should be the leader but is not
// yet, it starts to acquire leadership. A leader of Kafka transactions counts only once it has recovered them. After a false result the caller should refresh the topic and retry.
func (r *Range) confirmLeadership(ctx context.Context) (bool, error) {
	ok, err := r.ConfirmReadAndUnlock(ctx, r.lock(), ByLease)
	if ok && r.view.lagsLeader() {
		return false, r.WaitForChange(ctx, nil)
	}
	return ok, err
}

// ConfirmReadAndUnlock reports whether a lookup that the caller made under the range lock is linearizable,
// using the lease or a quorum round trip. It always releases the lock. After a false result the caller must
// repeat the lookup.
//
// The lock must be held continuously from the lookup to this call. Otherwise leadership could move to another
// process and back in between, and a stale result would be confirmed.
func (r *Range) ConfirmReadAndUnlock(ctx context.Context, part *replica.Driver, by Freshness) (bool, error) {
	switch r.leader.CheckRead(by == ByQuorum) {
	case leader.NotLeading:
		moved := r.watchState()
		r.leader.DispatchQueued()
		part.FlushAndUnlock()
		return false, r.WaitForChange(ctx, moved)
	case leader.Linearizable:
		part.FlushAndUnlock()
		return true, nil
	}
	id, answer := r.highWatermark.registerRead()
	err := part.Confirm(id)
	part.FlushAndUnlock()
	if err != nil {
		return false, r.WaitForChange(ctx, nil)
	}
	select {
	case ok := <-answer:
		return ok, nil
	case <-ctx.Done():
		return false, WaitError(ctx)
	case <-r.b.ctx.Done():
		return false, errClosed
	}
}

// TickAndWait appends a record that advances the range's log clock, by which keys expire, to the current time.
// It then calls the unlock callback and waits for the append to complete. The caller must hold the range lock,
// and should repeat its key lookup afterwards.
func (r *Range) TickAndWait(ctx context.Context, unlock func()) error {
	done := make(chan error, 1)
	err := r.leader.Tick(func(err error) { done <- err })
	unlock()
	if status.CodeOf(err) == status.DiskFull {
		return err
	}
	if err != nil {
		return r.WaitForChange(ctx, nil)
	}
	select {
	case <-done:
		return nil // the caller retries whether or not the append succeeded
	case <-ctx.Done():
		return WaitError(ctx)
	}
}
