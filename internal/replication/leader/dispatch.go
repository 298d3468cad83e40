package leader

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/status"
)

// ErrNoLeader is the error for an append that found no leader in time. The append had no effect.
var ErrNoLeader = sentinel.New(status.Unavailable, "the range has no leader: too few replicas are reachable")

// errNoQuorum is the error for an append that was not committed in time. It may still commit.
var errNoQuorum = status.New(status.NoQuorum, "timed out waiting for a quorum of the range's replicas")

// StoreFor returns the store that should lead a range: the current owner if it is alive, and otherwise the
// first live replica of the open segment. It returns zero if there is none.
func StoreFor(cr *catalog.Range, alive func(ident.StoreID) bool) ident.StoreID {
	if alive(cr.Owner.Store) {
		return cr.Owner.Store
	}
	if cr.Open != nil {
		for _, s := range cr.Open.Replicas {
			if !s.IsZero() && alive(s) {
				return s
			}
		}
	}
	return ident.StoreID{}
}

// LeaderStore returns the store that leads the range or should take it over, according to the cached catalog.
func (r *Leader) LeaderStore() ident.StoreID {
	return StoreFor(r.cachedCatalogRange(), r.cfg.Env.Alive)
}

// HasLiveReplica reports whether another live store is a replica of the open segment.
func (r *Leader) HasLiveReplica() bool { return r.hasLiveReplica(r.cachedCatalogRange()) }

func (r *Leader) hasLiveReplica(cr *catalog.Range) bool {
	return cr.Open != nil && slices.ContainsFunc(cr.Open.Replicas, func(s ident.StoreID) bool {
		return !s.IsZero() && s != r.cfg.Self.Store && r.cfg.Env.Alive(s)
	})
}

// DispatchQueued finds a leader for the queued appends. It starts an election if this process should lead, or
// forwards the appends if another node should. While appends remain queued, it asks the driver for a retry.
func (r *Leader) DispatchQueued() {
	if r.log.State() != quorum.Idle || r.ended != nil {
		return // already leading or campaigning, or the range has ended
	}
	// Use the latest catalog entry. With an older one, a process that has just lost an election would start
	// another and depose the winner.
	cr := r.latestCatalogRange()
	switch to := StoreFor(cr, r.cfg.Env.Alive); {
	case cr.Open == nil:
		r.work.Refresh = true
	case to == r.cfg.Self.Store && r.cfg.Env.Elapsed() < r.yieldUntil && r.hasLiveReplica(cr):
		// This process recently gave up leadership. It starts no election yet, so that another store can take
		// over.
	case to == r.cfg.Self.Store:
		r.AcquireLeadership()
	case !to.IsZero():
		for _, a := range r.drainQueue() {
			r.work.Forward = append(r.work.Forward, Forward{to, a})
		}
	}
	if len(r.queue) > 0 {
		r.work.Retry = true
	}
}

// latestCatalogRange returns the range's newest catalog entry, falling back to the cached one.
func (r *Leader) latestCatalogRange() *catalog.Range {
	if cr := r.cfg.Env.Present(); cr != nil {
		return cr
	}
	return r.cachedCatalogRange()
}

// AcquireLeadership starts an election, unless this process is already leading or campaigning. It starts at most one
// per RetryInterval: the other stores reject an election at once if this process has a stale catalog entry, and each
// rejection wakes the waiting reads, which call AcquireLeadership again.
func (r *Leader) AcquireLeadership() {
	now := r.cfg.Env.Elapsed()
	if r.log.State() != quorum.Idle || now < r.nextElectionAt {
		return
	}
	cr := r.latestCatalogRange()
	if cr.Open == nil {
		r.work.Refresh = true
		return
	}
	r.nextElectionAt = now.Add(RetryInterval)
	if err := r.log.AcquireLeadership(quorum.View{Range: cr}); err != nil {
		r.cfg.Env.Fault("failed to acquire range leadership", err)
	}
}

// OnRetryTimer fails the appends that are older than limit and dispatches the rest again. The driver calls it
// shortly after Work.Retry was set.
func (r *Leader) OnRetryTimer(limit time.Duration) {
	// An open range can have queued appends too: a forwarded append may be rejected after this process has itself
	// become the leader.
	r.submitQueued()
	r.ExpireAppends(limit)
	r.work.Retry = r.work.Retry || r.Busy()
	if len(r.queue) > 0 {
		r.DispatchQueued()
	}
}

// ExpireAppends fails the appends that are older than limit. A queued append fails with ErrNoLeader and had no
// effect. One that is being replicated fails with an unknown outcome.
func (r *Leader) ExpireAppends(limit time.Duration) {
	if !r.Busy() {
		return
	}
	r.unblockStalled()
	now := r.cfg.Env.Elapsed()
	kept := r.queue[:0]
	for i := range r.queue {
		if a := &r.queue[i]; now < a.Began.Add(limit) {
			kept = append(kept, *a)
		} else {
			r.cfg.QueueBudget.add(-a.Size())
			r.complete(a, Result{}, ErrNoLeader)
		}
	}
	clear(r.queue[len(kept):])
	r.queue = kept
	for _, list := range []pendingQueue{r.pending, r.orphaned} {
		for i := range list {
			if p := &list[i]; p.a.Done != nil && now >= p.a.Began.Add(limit) {
				r.complete(&p.a, Result{}, errNoQuorum)
				p.a = Append{}
			}
		}
	}
}
