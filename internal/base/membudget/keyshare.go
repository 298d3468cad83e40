package membudget

import (
	"sync"
	"sync/atomic"
)

// KeyShare divides the memory for key indexes among tenants and ranges. It is safe for concurrent use, and its checks take
// no lock.
//
// The keys of a cache that evicts are evictable, and all others are fixed. Only fixed keys can make the share full.
// Evictable keys use what is left, and give way when others need it.
//
// Half of the share is guaranteed, in equal parts, to the tenants that have key indexes. The unused part of each guarantee
// is reserved, and counts as used for all other tenants. A single tenant can therefore use the whole share, and one of
// several at least half.
type KeyShare struct {
	limit            int64
	fixed, evictable atomic.Int64
	// internal has the bytes of the broker's internal topics.
	internal keyTenant
	// These fields are results of the last Refresh. largest is the size of the largest account that may have to evict.
	guarantee, reserved, largest atomic.Int64

	mu       sync.Mutex
	tenants  map[string]*keyTenant
	evicting map[*KeyAccount]struct{}
}

type keyTenant struct {
	name             string
	accounts         int // guarded by KeyShare.mu
	fixed, evictable atomic.Int64
}

func (t *keyTenant) bytes() int64 { return t.fixed.Load() + t.evictable.Load() }

// NewKeyShare returns an empty share of the given size.
func NewKeyShare(limit int64) *KeyShare {
	return &KeyShare{limit: limit, tenants: map[string]*keyTenant{}, evicting: map[*KeyAccount]struct{}{}}
}

// Limit returns the size of the share.
func (s *KeyShare) Limit() int64 { return s.limit }

// Used returns the size of all key indexes.
func (s *KeyShare) Used() int64 { return s.fixed.Load() + s.evictable.Load() }

// Committed returns the bytes that eviction cannot free, including those reserved for tenants.
func (s *KeyShare) Committed() int64 { return s.fixed.Load() + s.reserved.Load() }

// Full reports whether tenants that have used their guarantee cannot add fixed keys.
func (s *KeyShare) Full() bool { return s.Committed() >= s.limit }

// Short reports whether dead keys should be removed without delay.
func (s *KeyShare) Short() bool { return s.Used() >= s.limit/2 }

// NearlyFull reports whether the share could become full before other nodes learn of it.
func (s *KeyShare) NearlyFull() bool { return s.Committed() >= s.limit/4*3 }

// AdmitsEffects reports whether there is memory for the effects of committed transactions, which may exceed a full share
// by an eighth.
func (s *KeyShare) AdmitsEffects() bool { return s.Committed() < s.limit+s.limit/8 }

// AdmitsTransactions reports whether there is memory for the entries and message IDs of transactions, so that those on
// existing keys continue in a full share.
func (s *KeyShare) AdmitsTransactions() bool { return s.AdmitsEffects() || s.withinInternalGuarantee() }

// withinInternalGuarantee reports whether the internal topics have less than the sixteenth that no other keys can take from them.
func (s *KeyShare) withinInternalGuarantee() bool { return s.internal.fixed.Load() < s.limit/16 }

// Refresh recomputes the guarantees and reservations. Call it periodically, since they lag behind the accounts until then.
func (s *KeyShare) Refresh() {
	s.mu.Lock()
	defer s.mu.Unlock()
	var guarantee, reserved, largest int64
	if len(s.tenants) > 1 {
		guarantee = s.limit / 2 / int64(len(s.tenants))
		for _, t := range s.tenants {
			reserved += max(guarantee-t.bytes(), 0)
		}
	}
	s.guarantee.Store(guarantee)
	s.reserved.Store(reserved)
	if s.Used()+reserved >= s.limit/2 {
		for a := range s.evicting {
			if a.tenant.bytes() > guarantee {
				largest = max(largest, a.bytes.Load())
			}
		}
	}
	s.largest.Store(largest)
}

// LargestTenant returns the tenant with the most fixed bytes, or "" unless the share has several tenants.
func (s *KeyShare) LargestTenant() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	name, most := "", int64(0)
	for _, t := range s.tenants {
		if n := t.fixed.Load(); len(s.tenants) > 1 && (n > most || n == most && t.name < name) {
			name, most = t.name, n
		}
	}
	return name
}

// KeyAccount is the part of a KeyShare that the key indexes of one range use.
type KeyAccount struct {
	share  *KeyShare
	tenant *keyTenant
	bytes  atomic.Int64
	evicts atomic.Bool

	mu     sync.Mutex // serializes changes
	closed bool
}

// Open returns an empty account of fixed keys, which must be closed. The broker's internal topics have the tenant "".
func (s *KeyShare) Open(tenant string) *KeyAccount {
	if tenant == "" {
		return &KeyAccount{share: s, tenant: &s.internal}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.tenants[tenant]
	if t == nil {
		t = &keyTenant{name: tenant}
		s.tenants[tenant] = t
	}
	t.accounts++
	return &KeyAccount{share: s, tenant: t}
}

// Add changes the account's size. It does nothing after Close.
func (a *KeyAccount) Add(bytes int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.closed {
		a.add(bytes)
	}
}

func (a *KeyAccount) add(bytes int64) {
	a.bytes.Add(bytes)
	if a.evicts.Load() {
		a.tenant.evictable.Add(bytes)
		a.share.evictable.Add(bytes)
	} else {
		a.tenant.fixed.Add(bytes)
		a.share.fixed.Add(bytes)
	}
}

// SetEvictable sets whether the account's keys can be evicted.
func (a *KeyAccount) SetEvictable(evicts bool) {
	if a.evicts.Load() == evicts {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return
	}
	bytes := a.bytes.Load()
	a.add(-bytes)
	a.evicts.Store(evicts)
	a.add(bytes)
	a.share.mu.Lock()
	defer a.share.mu.Unlock()
	if delete(a.share.evicting, a); evicts {
		a.share.evicting[a] = struct{}{}
	}
}

// Close releases the account's bytes. It is idempotent.
func (a *KeyAccount) Close() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed {
		return
	}
	a.closed = true
	a.add(-a.bytes.Load())
	s := a.share
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.evicting, a)
	if a.tenant.accounts--; a.tenant.accounts == 0 { // never for internal topics, which are not counted
		delete(s.tenants, a.tenant.name)
	}
}

// Admits reports whether the account may add a key. Internal topics, and tenants that arrived too late to have their
// guarantee reserved, may exceed a full share by a sixteenth.
func (a *KeyAccount) Admits() bool {
	s := a.share
	ceiling := s.limit + s.limit/16
	switch {
	case !s.Full(), a.evicts.Load():
		return true
	case a.tenant == &s.internal:
		// One tenant's delayed jobs must not take what is reserved for the others.
		return s.withinInternalGuarantee() || s.Committed() < ceiling
	}
	return a.tenant.fixed.Load() < s.guarantee.Load() && s.fixed.Load() < ceiling
}

// excess returns how many evictable bytes must go. Eviction starts at seven eighths of the share, which leaves room for
// the keys that arrive meanwhile. It spares a sixteenth, so that caches keep working when fixed keys fill the share.
func (s *KeyShare) excess() int64 {
	return min(s.Used()+s.reserved.Load()-s.limit/8*7, s.evictable.Load()-s.limit/16)
}

// NeedsEviction reports whether some accounts may have to evict.
func (s *KeyShare) NeedsEviction() bool { return s.excess() > 0 }

// EvictionFraction returns the part of its keys that the account must evict, or zero. Small accounts and tenants within
// their guarantee are spared, unless the larger accounts fail to keep the total within a quarter above the share.
func (a *KeyAccount) EvictionFraction() float64 {
	s := a.share
	excess := s.excess()
	if excess <= 0 || !a.evicts.Load() {
		return 0
	}
	small := a.bytes.Load() < s.largest.Load()/2 || a.tenant.bytes() <= s.guarantee.Load()
	if small && s.Used() < s.limit+s.limit/4 {
		return 0
	}
	return min(max(float64(excess)/float64(max(s.evictable.Load(), 1)), 1.0/16), 0.5)
}
