package quorum

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// maxExceptions limits how many ranges can be excluded from one read lease. A lease covers all ranges that
	// its holder leads, except those in which the holder has been fenced. A store that would have to exclude
	// more stops renewing that lease.
	maxExceptions = 1024
	// maxHolders limits the number of processes to which a store grants read leases. When the limit is reached, the
	// expired leases of processes that have exited are dropped.
	maxHolders = 4096
)

// LeaseConfig configures Leases. A zero value selects the default.
type LeaseConfig struct {
	Self catalog.Owner
	// Duration is how long a lease lasts. It must be the same on all stores. Default 1 s.
	Duration time.Duration
	// Margin is subtracted from Duration by the holder, to allow for clock drift. The default is a tenth of
	// Duration.
	Margin time.Duration

	broken rule
}

// Leases tracks the read leases that one process has granted and holds. A leader with leases from a quorum can
// serve linearizable reads without a network round trip (R9).
//
// A lease is a store's promise not to respond to a fence against the holder until Duration has passed on the
// store's clock. No new leader can be elected without a fence response from at least one store of that quorum.
// The store counts from when it receives the renewal, and the holder from when it sent it, less a margin, so
// the holder's lease always expires first. This assumes that clocks run at about the same rate; they need not
// be synchronized.
//
// A lease is between two processes and covers all their ranges, so renewal traffic does not grow with the
// number of ranges. To let a single range fail over while the holder is alive, a fence adds an Exception for
// that range to all later renewals, and then waits only for the lease granted before. Leases are not persisted.
// A restarted process therefore delays fence responses for one full Duration.
//
// Leases is safe for concurrent use, since many ranges share it under their own locks. One mutex covers both
// fences and renewals, so a renewal cannot miss the exception of an earlier fence.
type Leases struct {
	cfg     LeaseConfig
	started Instant

	// held is an immutable map, so that reads share no lock. It is replaced under mu.
	held atomic.Pointer[map[ident.StoreID]heldLease]

	mu      sync.Mutex // guards the fields below
	granted map[catalog.Owner]*grant
	// serving maps each range that this process leads to its epoch.
	serving map[ident.RangeID]ident.Epoch
}

// grant is a lease that this process has granted to another.
type grant struct {
	until  Instant
	except []fencedRange // sorted by range
}

// fencedRange is a range that is excluded from a process's read lease because a candidate has fenced that
// process. It records when the last lease that still covered the range expires.
type fencedRange struct {
	Exception
	until Instant
}

// heldLease is a lease that a store has granted to this process.
type heldLease struct {
	by     ident.Incarnation // the granting process
	until  Instant
	sent   Instant // send time of the newest granted renewal
	except []Exception
}

// Exception excludes one range from a read lease, which otherwise covers all ranges that its holder leads. It
// applies while the holder's epoch in that range is below Epoch.
type Exception struct {
	Range ident.RangeID
	Epoch ident.Epoch
}

// Renewal is a request to a store to grant or renew a lease.
type Renewal struct {
	Holder catalog.Owner
	// Sent is the send time on the holder's clock. The response echoes it.
	Sent Instant
	// Dropped lists ranges that the store has excluded from this lease and can now forget. The lease holder has
	// stopped leading them, or now leads them in an epoch to which the exclusion does not apply.
	Dropped []Exception
}

// LeaseGrant is the response to a Renewal: a lease on all ranges except those in Except.
type LeaseGrant struct {
	Holder  catalog.Owner
	Grantor catalog.Owner
	Sent    Instant
	Except  []Exception
}

// NewLeases returns the lease state of a process that starts at now.
func NewLeases(now Instant, cfg LeaseConfig) (*Leases, error) {
	if cfg.Duration == 0 {
		cfg.Duration = time.Second
	}
	if cfg.Margin == 0 {
		cfg.Margin = cfg.Duration / 10
	}
	if cfg.Duration < 0 || cfg.Margin < 0 || cfg.Margin >= cfg.Duration {
		return nil, fmt.Errorf("quorum: lease margin must be non-negative and less than the duration, got duration %v and margin %v", cfg.Duration, cfg.Margin)
	}
	l := &Leases{cfg: cfg, started: now, granted: map[catalog.Owner]*grant{}, serving: map[ident.RangeID]ident.Epoch{}}
	l.held.Store(&map[ident.StoreID]heldLease{})
	return l, nil
}

// Renewal returns the request that obtains or renews a lease from a store.
func (l *Leases) Renewal(now Instant, to ident.StoreID) Renewal {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := Renewal{Holder: l.cfg.Self, Sent: now}
	if h, ok := (*l.held.Load())[to]; ok {
		for _, e := range h.except {
			if epoch, ok := l.serving[e.Range]; !ok || epoch >= e.Epoch {
				r.Dropped = append(r.Dropped, e)
			}
		}
	}
	return r
}

// Grant handles a Renewal and returns the response. If ok is false, a limit was reached and no response must be
// sent.
func (l *Leases) Grant(now Instant, r Renewal) (a LeaseGrant, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.grantOf(now, r.Holder)
	if g == nil {
		return a, false
	}
	g.except = slices.DeleteFunc(g.except, func(e fencedRange) bool { return slices.Contains(r.Dropped, e.Exception) })
	if len(g.except) > maxExceptions {
		return a, false
	}
	g.until = max(g.until, now.Add(l.cfg.Duration))
	a = LeaseGrant{Holder: r.Holder, Grantor: l.cfg.Self, Sent: r.Sent}
	if l.cfg.broken != ruleException {
		for _, e := range g.except {
			a.Except = append(a.Except, e.Exception)
		}
	}
	return a, true
}

// grantOf returns the state of the lease granted to a process, creating it if necessary. It returns nil if too
// many processes hold leases. The caller must hold l.mu.
func (l *Leases) grantOf(now Instant, holder catalog.Owner) *grant {
	g := l.granted[holder]
	if g == nil && len(l.granted) >= maxHolders {
		l.dropExited(now)
	}
	if g == nil && len(l.granted) < maxHolders {
		g = &grant{}
		l.granted[holder] = g
	}
	return g
}

// dropExited removes the expired leases of processes that have exited. A store runs one process at a time, so
// a process has exited if another one on its store holds a current lease. The caller must hold l.mu.
func (l *Leases) dropExited(now Instant) {
	latest := map[ident.StoreID]Instant{}
	for holder, g := range l.granted {
		latest[holder.Store] = max(latest[holder.Store], g.until)
	}
	maps.DeleteFunc(l.granted, func(holder catalog.Owner, g *grant) bool {
		return g.until < now && now < latest[holder.Store]
	})
}

// Granted records a lease received from a store.
func (l *Leases) Granted(now Instant, g LeaseGrant) {
	if g.Holder != l.cfg.Self {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if g.Sent < (*l.held.Load())[g.Grantor.Store].sent {
		return // ignore a reordered grant; a newer one may exclude more ranges
	}
	from, margin := g.Sent, l.cfg.Margin
	if l.cfg.broken == ruleLeaseSend {
		from = now
	}
	if l.cfg.broken == ruleLeaseMargin {
		margin = 0
	}
	held := maps.Clone(*l.held.Load())
	held[g.Grantor.Store] = heldLease{by: g.Grantor.Process, sent: g.Sent, until: from.Add(l.cfg.Duration - margin), except: g.Except}
	l.held.Store(&held)
}

func (l *Leases) startServing(rng ident.RangeID, e ident.Epoch) {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.serving[rng] = e
	}
}

func (l *Leases) stopServing(rng ident.RangeID) {
	if l != nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.serving, rng)
	}
}

// fence excludes a range from all future read leases granted to its old leader. It returns the time until which
// an earlier lease may still be valid. The store must not respond to the candidate's Fence request before then.
func (l *Leases) fence(now Instant, x Exception, claimant, holder catalog.Owner) Instant {
	switch {
	case l == nil, l.cfg.broken == ruleLeaseWait:
		return now
	case holder.Store == claimant.Store:
		return now // no wait: the old leader is the candidate itself, or an exited process on its store
	}
	// The previous process on this store may have granted leases just before it exited.
	until := max(now, l.started.Add(l.cfg.Duration))
	if l.cfg.broken == ruleLeaseStart {
		until = now
	}
	if holder == l.cfg.Self {
		return until // the old leader is this process, which checks the promised epoch before each read
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	g := l.grantOf(now, holder)
	if g == nil {
		return until // the holder limit is reached, so the old leader has no lease from this process
	}
	i, ok := slices.BinarySearchFunc(g.except, x.Range, func(e fencedRange, r ident.RangeID) int {
		return cmp.Compare(e.Range, r)
	})
	switch {
	case !ok:
		g.except = slices.Insert(g.except, i, fencedRange{x, g.until})
	case g.except[i].Epoch < x.Epoch:
		g.except[i] = fencedRange{x, g.until}
	}
	return max(until, g.except[i].until)
}

// holds reports whether this process has valid leases on the range from a quorum of the open segment's stores.
// The local store always counts; the caller checks that it has not promised a higher epoch.
//
// A lease counts only if the granting process has also acknowledged an append from this leader. A store may
// have promised a higher epoch and then restarted, forgetting to exclude the range from its leases. Such a
// store would reject the append.
func (l *Leases) holds(now Instant, rng ident.RangeID, epoch ident.Epoch, s *stream) bool {
	held, n := *l.held.Load(), 0
	for i := range s.peers {
		p := &s.peers[i]
		h, ok := held[p.store]
		switch {
		case p.store.IsZero():
		case p.store == l.cfg.Self.Store:
			n++
		case ok && now < h.until && (h.by == p.followerProcess || l.cfg.broken == ruleLeaseProcess) &&
			!slices.ContainsFunc(h.except, func(e Exception) bool { return e.Range == rng && e.Epoch > epoch }):
			n++
		}
	}
	return n >= s.seg.Quorum()
}
