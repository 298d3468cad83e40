package leader

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/status"
)

// ErrNoLeader is the error for an append that found no leader in time. The append had no effect.
var ErrNoLeader = status.New(status.Unavailable, "the range has no leader: too few of its replicas can be reached")

// errNoQuorum is the error for an append that was not committed in time. It may still commit.
var errNoQuorum = status.New(status.NoQuorum, "too few replicas of the range have answered in time")

// StoreFor returns the store that should lead a range: the current owner if it is alive, and otherwise the
// first live replica of the open segment. It returns zero if there is none.
func Of(cr *catalog.Range, alive func(ident.StoreID) bool) ident.StoreID {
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
func (r *Range) Leader() ident.StoreID { return Of(r.known(), r.cfg.World.Alive) }

// HasLiveReplica reports whether another live store is a replica of the open segment.
func (r *Range) Shared() bool { return r.shared(r.known()) }

func (r *Range) shared(cr *catalog.Range) bool {
	return cr.Open != nil && slices.ContainsFunc(cr.Open.Replicas, func(s ident.StoreID) bool {
		return !s.IsZero() && s != r.cfg.Self.Store && r.cfg.World.Alive(s)
	})
}

// DispatchQueued finds a leader for the queued appends. It starts an election if this process should lead, or
// forwards the appends if another node should. While appends remain queued, it asks the driver for a retry.
func (r *Range) Find() {
	if r.log.State() != quorum.Idle || r.ended != nil {
		return // already leading or campaigning, or the range has ended
	}
	// Use the latest catalog entry. With an older one, a process that has just lost an election would depose
	// the winner.
	cr := r.newest()
	switch to := Of(cr, r.cfg.World.Alive); {
	case cr.Open == nil:
		r.work.Refresh = true
	case to == r.cfg.Self.Store && r.cfg.World.Elapsed() < r.yield && r.shared(cr):
		// Back off, so that another store can take over.
	case to == r.cfg.Self.Store:
		r.Claim()
	case !to.IsZero():
		for _, a := range r.leaveWaiting() {
			r.work.Forward = append(r.work.Forward, Forward{to, a})
		}
	}
	if len(r.waiting) > 0 {
		r.work.Retry = true
	}
}

// latestCatalogRange returns the range's newest catalog entry, falling back to the cached one.
func (r *Range) newest() *catalog.Range {
	if cr := r.cfg.World.Present(); cr != nil {
		return cr
	}
	return r.known()
}

// AcquireLeadership starts an election, unless this process is already leading or campaigning.
func (r *Range) Claim() {
	if r.log.State() != quorum.Idle {
		return
	}
	cr := r.newest()
	if cr.Open == nil {
		r.work.Refresh = true
		return
	}
	if err := r.log.Claim(quorum.View{Range: cr}); err != nil {
		r.cfg.World.Fault("a range cannot be claimed", err)
	}
}

// OnRetryTimer fails the appends that are older than limit and dispatches the rest again. The driver calls it
// shortly after Work.Retry was set.
func (r *Range) Look(limit time.Duration) {
	r.Expire(limit)
	r.work.Retry = r.work.Retry || r.Busy()
	if len(r.waiting) > 0 {
		r.Find()
	}
}

// ExpireAppends fails the appends that are older than limit. A queued append fails with ErrNoLeader and had no
// effect. One that is being replicated fails with an unknown outcome.
func (r *Range) Expire(limit time.Duration) {
	if !r.Busy() {
		return
	}
	now := r.cfg.World.Elapsed()
	kept := r.waiting[:0]
	for i := range r.waiting {
		if a := &r.waiting[i]; now < a.Began.Add(limit) {
			kept = append(kept, *a)
		} else {
			r.cfg.Waiting.add(-a.Size())
			r.answer(a, Result{}, ErrNoLeader)
		}
	}
	clear(r.waiting[len(kept):])
	r.waiting = kept
	for i := range r.pending {
		if p := &r.pending[i]; p.a.Done != nil && now >= p.a.Began.Add(limit) {
			r.answer(&p.a, Result{}, errNoQuorum)
			p.a = Append{}
		}
	}
}
