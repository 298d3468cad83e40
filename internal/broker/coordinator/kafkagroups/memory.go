package kafkagroups

import (
	"container/list"
	"sync"

	"github.com/quirelog/quire/internal/base/membudget"
)

// sessionBytes is the memory of a loaded group besides its state.
const sessionBytes = 2 << 10

// memory charges the loaded groups to their share of the budget, which it divides fairly among the tenants. It is safe for
// concurrent use.
//
// A group without members is a cache of its stored state, and the least recently used are unloaded. A group with members must
// stay, because their sessions expire only while it is loaded, so those groups are limited by rejecting their growth. Loading
// never fails, or a failover could lock out the groups that are already running.
type memory struct {
	pool  *membudget.Pool
	limit int64

	// mu may be taken while a group's lock is held.
	mu      sync.Mutex
	tenants map[string]*tenantMemory
	// fixed is the size of all groups with members.
	fixed int64
}

type tenantMemory struct {
	account          *membudget.Account
	evictable, fixed int64
	// idle lists the groups that can be unloaded now, the least recently used first.
	idle list.List
}

// tenantGroups implements membudget.User.
type tenantGroups struct {
	m      *memory
	tenant string
}

func (t tenantGroups) Evict() bool { return t.m.evict(t.tenant) }

// DropIdle does nothing, because members leave when their sessions expire.
func (tenantGroups) DropIdle() {}

// charge is one group's use of memory.
type charge struct {
	evictable, fixed int64
	// idle is its place in tenantMemory.idle, or nil.
	idle *list.Element
}

func newMemory(limit int64) *memory {
	return &memory{pool: membudget.NewPool(limit, func() {}), limit: limit, tenants: map[string]*tenantMemory{}}
}

// set records a group's size, and whether it can be unloaded now. It reports whether the group's tenant must unload some.
func (m *memory) set(g *group, evictable, fixed int64, idle bool) (overfull bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	t, c := m.tenants[g.tenant], &g.charge
	if t == nil {
		t = &tenantMemory{account: m.pool.Open(g.tenant, "", tenantGroups{m, g.tenant})}
		m.tenants[g.tenant] = t
	}
	if idle && c.idle == nil {
		c.idle = t.idle.PushBack(g)
	} else if !idle && c.idle != nil {
		t.idle.Remove(c.idle)
		c.idle = nil
	}
	t.evictable, t.fixed, m.fixed = t.evictable+evictable-c.evictable, t.fixed+fixed-c.fixed, m.fixed+fixed-c.fixed
	c.evictable, c.fixed = evictable, fixed
	if t.evictable+t.fixed == 0 {
		delete(m.tenants, g.tenant)
	}
	return t.account.Set(t.evictable, t.fixed)
}

// evict unloads the tenant's least recently used idle group, and reports whether it has one. The caller must hold no group's lock.
func (m *memory) evict(tenant string) bool {
	var victim *group
	m.mu.Lock()
	if t := m.tenants[tenant]; t != nil && t.idle.Len() > 0 {
		victim = t.idle.Front().Value.(*group)
	}
	m.mu.Unlock()
	if victim != nil {
		victim.unloadIfIdle()
	}
	return victim != nil
}

// admits reports whether a tenant's groups with members may grow. The last quarter of the share takes no new members, and is
// left for the offsets of those that have been admitted.
func (m *memory) admits(tenant string, newMember bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	t := m.tenants[tenant]
	return t == nil || t.account.MayAddFixed() || !newMember && m.fixed < m.limit
}
