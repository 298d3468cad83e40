package leader

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// A caller that reads keys and then submits an atomic group with their versions can starve: a writer that is closer to
// the leader, or that does not read first, changes a busy key before each attempt arrives. A group that fails may
// therefore claim (reserve) its keys. The leader then defers other callers' operations on these keys until the
// claimant's next group arrives. Claims affect only the order of concurrent operations. They are not logged, and no
// guarantee depends on them.

const (
	// claimTimeout is how long a claim lasts if the claimant does not retry.
	claimTimeout = 100 * time.Millisecond
	// maxClaims limits the number of claims in a range. At the limit, a failed group does not reserve its keys.
	maxClaims = 64
	// ClaimPollInterval is how long the driver waits before it resubmits an append that a claim has deferred. Such an
	// append appears in Work.Load with no Loads.
	ClaimPollInterval = time.Millisecond
)

// keyClaims holds the claims of one range.
type keyClaims []keyClaim

type keyClaim struct {
	owner     int64
	until     quorum.Instant
	positions []ident.Position // sorted
}

// claimantOf returns the ID of the caller that submitted an atomic group, or 0; see KeyWrite.Claimant.
func claimantOf(group []KeyWrite) int64 { return group[len(group)-1].Claimant }

// add reserves the keys of a failed group for its next attempt. No other claim may cover any of them.
func (cs *keyClaims) add(group []KeyWrite, now quorum.Instant) {
	if len(*cs) == maxClaims {
		return
	}
	c := keyClaim{owner: claimantOf(group), until: now.Add(claimTimeout)}
	for i := range group {
		c.positions = append(c.positions, keyspace.PositionOf(group[i].Key))
	}
	slices.Sort(c.positions)
	*cs = append(*cs, c)
}

// release drops the claim of the caller that submitted group. A caller therefore never holds a claim while it
// waits for another caller's claim.
func (cs *keyClaims) release(group []KeyWrite) {
	*cs = slices.DeleteFunc(*cs, func(c keyClaim) bool { return c.owner == claimantOf(group) })
}

// covers drops the claims that have expired, and reports whether one of the others has a key of ops.
func (cs *keyClaims) covers(ops []KeyWrite, now quorum.Instant) bool {
	*cs = slices.DeleteFunc(*cs, func(c keyClaim) bool { return c.until <= now })
	for i := range ops {
		position := keyspace.PositionOf(ops[i].Key)
		for _, c := range *cs {
			if _, found := slices.BinarySearch(c.positions, position); found {
				return true
			}
		}
	}
	return false
}

// isClaimed reports whether ops, which are operations of the append a, must wait because a failed atomic group has
// reserved one of their keys. Single writes and retries of acknowledged writes never wait, because later writes of
// their client could overtake them.
func (r *Leader) isClaimed(a *Append, ops []KeyWrite) bool {
	return len(r.keys.claims) > 0 && !a.Single && !a.acked && r.keys.claims.covers(ops, r.cfg.Env.Elapsed())
}
