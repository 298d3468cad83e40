package queues

import (
	"container/list"
	"sync"

	"github.com/quirelog/quire/internal/state/schedule"
)

// pageCache holds the decoded pages that the queues of a broker have read recently. It may use half of the memory for
// reading ahead, and counts towards that. It is safe for concurrent use.
type pageCache struct {
	memory *prefetchBudget

	mu    sync.Mutex
	pages map[*runStore]map[schedule.PageID]*list.Element
	// recent holds a cachedPage for each page, the most recently used first.
	recent list.List
	bytes  int64
}

type cachedPage struct {
	owner *runStore
	id    schedule.PageID
	page  *schedule.Page
}

func (c *pageCache) get(owner *runStore, id schedule.PageID) *schedule.Page {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.pages[owner][id]
	if e == nil {
		return nil
	}
	c.recent.MoveToFront(e)
	return e.Value.(cachedPage).page
}

func (c *pageCache) put(owner *runStore, id schedule.PageID, p *schedule.Page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pages[owner][id] != nil || owner.closed.Load() {
		return
	}
	if c.pages == nil {
		c.pages = map[*runStore]map[schedule.PageID]*list.Element{}
	}
	if c.pages[owner] == nil {
		c.pages[owner] = map[schedule.PageID]*list.Element{}
	}
	c.pages[owner][id] = c.recent.PushFront(cachedPage{owner, id, p})
	for c.count(p.Size()); c.bytes > c.memory.limit/2; {
		c.remove(c.recent.Back())
	}
}

// drop removes those pages of one queue for which keep returns false. If keep is nil, it removes all.
func (c *pageCache) drop(owner *runStore, keep func(schedule.PageID) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, e := range c.pages[owner] {
		if keep == nil || !keep(id) {
			c.remove(e)
		}
	}
}

func (c *pageCache) remove(e *list.Element) {
	p := c.recent.Remove(e).(cachedPage)
	if delete(c.pages[p.owner], p.id); len(c.pages[p.owner]) == 0 {
		delete(c.pages, p.owner)
	}
	c.count(-p.page.Size())
}

func (c *pageCache) count(n int) {
	c.bytes += int64(n)
	c.memory.used.Add(int64(n))
}
