package membudget

import (
	"container/heap"
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
)

// evictRetryInterval is the pause after an account could not evict anything.
const evictRetryInterval = time.Second

// dropIdleInterval is the least time between two requests to all accounts to drop their idle bytes.
const dropIdleInterval = 5 * time.Second

// Pool divides one share of the budget fairly among tenants, their topics, and the accounts of each topic. It is safe for
// concurrent use.
//
// An account has evictable and fixed bytes. Any account may use memory that is free. In a full pool, an account grows only
// at the expense of a tenant, topic or account that remains at least as large, and Run then makes the largest account evict.
// Fixed bytes cannot be taken back, so they are limited to three quarters of the pool, and beyond that to an equal part of
// another quarter. From half of the pool on it is crowded: whenever an account wants more, Run then asks all accounts to drop
// the fixed bytes that they have not used for a while.
type Pool struct {
	limit int64
	// onLimit is called when a request is denied or Run has made an account evict. It must not use the pool.
	onLimit           func()
	overfull, crowded chan struct{}

	mu    sync.Mutex
	root  node
	fixed int64
}

// NewPool returns a pool of the given size. It calls onLimit each time that an account gets less than it needs.
func NewPool(limit int64, onLimit func()) *Pool {
	return &Pool{limit: limit, onLimit: onLimit, overfull: make(chan struct{}, 1), crowded: make(chan struct{}, 1)}
}

// Used returns the bytes of all accounts.
func (p *Pool) Used() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.root.bytes + p.fixed
}

// evictableLimit returns the part of the pool that the fixed bytes leave.
func (p *Pool) evictableLimit() int64 { return max(p.limit-p.fixed, p.limit/4) }

// victim returns the account that must evict, or nil if the pool is not overfull.
func (p *Pool) victim() *Account {
	if p.root.bytes <= p.evictableLimit() {
		return nil
	}
	n := &p.root
	for n.account == nil {
		n = n.children[0]
	}
	return n.account
}

// Run takes memory back from the accounts whenever the pool is overfull or crowded, until ctx is done.
func (p *Pool) Run(ctx context.Context) {
	var dropping sync.WaitGroup
	defer dropping.Wait()
	dropping.Go(func() { p.dropIdleLoop(ctx) })
	for ctx.Err() == nil {
		p.mu.Lock()
		a := p.victim()
		p.mu.Unlock()
		switch {
		case a == nil:
			select {
			case <-ctx.Done():
			case <-p.overfull:
			}
		case a.user.Evict():
			p.onLimit()
		default:
			tasks.Pause(ctx, evictRetryInterval)
		}
	}
}

func (p *Pool) dropIdleLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.crowded:
		}
		p.mu.Lock()
		accounts := p.root.appendFixed(nil)
		p.mu.Unlock()
		for _, a := range accounts {
			a.user.DropIdle()
		}
		tasks.Pause(ctx, dropIdleInterval)
	}
}

// User is the owner of an Account. Run calls its methods without any lock.
type User interface {
	// Evict must free some of the account's evictable bytes and call Set, or return false.
	Evict() bool
	// DropIdle frees the fixed bytes that are probably no longer needed, and calls Set if there were any.
	DropIdle()
}

// Account is one user's part of a Pool. An account without bytes is not registered, and needs no cleanup.
type Account struct {
	pool          *Pool
	tenant, topic string
	user          User

	leaf  *node // nil while the account has no bytes
	fixed int64
}

// Open returns an empty account.
func (p *Pool) Open(tenant, topic string, user User) *Account {
	return &Account{pool: p, tenant: tenant, topic: topic, user: user}
}

// Set records the account's size, and reports whether it is the account that must evict.
func (a *Account) Set(evictable, fixed int64) (mustEvict bool) {
	a.pool.mu.Lock()
	defer a.pool.mu.Unlock()
	a.set(evictable, fixed)
	return a.pool.victim() == a
}

func (a *Account) set(evictable, fixed int64) {
	p := a.pool
	a.register()
	a.leaf.add(evictable - a.leaf.bytes)
	p.fixed, a.fixed = p.fixed+fixed-a.fixed, fixed
	if evictable == 0 && fixed == 0 {
		a.leaf.remove()
		a.leaf = nil
	}
	if p.root.bytes > p.evictableLimit() {
		signal(p.overfull)
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (a *Account) register() {
	if a.leaf == nil {
		a.leaf = &node{parent: a.pool.root.child(a.tenant).child(a.topic), account: a}
		heap.Push(&a.leaf.parent.children, a.leaf)
	}
}

// Grow adds n evictable bytes to the account if they are free or can fairly be taken from others, and reports whether it did.
func (a *Account) Grow(n int64) bool {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	a.register()
	limit := p.evictableLimit()
	excess := p.root.bytes + n - limit
	// Evictions lag, so a pool that is far over its limit serves only small accounts.
	if excess > 0 && (!a.leaf.hasLargerRival(n+min(n, excess)) || excess > limit/4 && a.leaf.bytes+n > a.leaf.equalPart(limit)) {
		p.onLimit()
		n = 0
	}
	a.set(a.leaf.bytes+n, a.fixed)
	return n > 0
}

// MayAddFixed reports whether the account's fixed bytes may grow.
func (a *Account) MayAddFixed() bool {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.fixed < p.limit/4*3 || a.leaf == nil || a.fixed < a.leaf.equalPart(p.limit/4)
}

// Crowded reports whether fixed bytes take half of the pool, and if so asks Run to drop the idle ones. Call it before adding any.
func (a *Account) Crowded() bool {
	p := a.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	crowded := p.fixed >= p.limit/2
	if crowded {
		signal(p.crowded)
	}
	return crowded
}

// node is the pool, a tenant, a topic or an account, with the evictable bytes of all accounts below it.
type node struct {
	bytes    int64
	parent   *node
	name     string
	index    int // in parent.children
	children largestFirst
	byName   map[string]*node // the children, unless they are accounts
	account  *Account
}

// child returns the named child, which it creates if necessary.
func (n *node) child(name string) *node {
	c := n.byName[name]
	if c == nil {
		if n.byName == nil {
			n.byName = map[string]*node{}
		}
		c = &node{parent: n, name: name}
		n.byName[name] = c
		heap.Push(&n.children, c)
	}
	return c
}

func (n *node) add(bytes int64) {
	for ; n != nil; n = n.parent {
		if n.bytes += bytes; n.parent != nil {
			heap.Fix(&n.parent.children, n.index)
		}
	}
}

// appendFixed appends the accounts below n that have fixed bytes.
func (n *node) appendFixed(accounts []*Account) []*Account {
	if n.account != nil && n.account.fixed > 0 {
		return append(accounts, n.account)
	}
	for _, c := range n.children {
		accounts = c.appendFixed(accounts)
	}
	return accounts
}

// remove deletes an empty node, and the ancestors that it leaves without children.
func (n *node) remove() {
	for ; n.parent != nil && len(n.children) == 0; n = n.parent {
		heap.Remove(&n.parent.children, n.index)
		delete(n.parent.byName, n.name)
	}
}

// hasLargerRival reports whether n or one of its ancestors has a sibling that is larger by at least the given margin.
func (n *node) hasLargerRival(margin int64) bool {
	for ; n.parent != nil; n = n.parent {
		if n.parent.children[0].bytes >= n.bytes+margin {
			return true
		}
	}
	return false
}

// equalPart returns what n gets if each of its ancestors divides its part of total equally.
func (n *node) equalPart(total int64) int64 {
	for ; n.parent != nil; n = n.parent {
		total /= int64(len(n.parent.children))
	}
	return total
}

// largestFirst is a max-heap of nodes. It implements heap.Interface.
type largestFirst []*node

func (h largestFirst) Len() int           { return len(h) }
func (h largestFirst) Less(i, j int) bool { return h[i].bytes > h[j].bytes }

func (h largestFirst) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

func (h *largestFirst) Push(x any) {
	x.(*node).index = len(*h)
	*h = append(*h, x.(*node))
}

func (h *largestFirst) Pop() any {
	last := len(*h) - 1
	n := (*h)[last]
	(*h)[last], *h = nil, (*h)[:last]
	return n
}
