package redis

import (
	"bytes"
	"container/list"
	"crypto/sha1"
	"sync"
)

const (
	// maxScriptBytes limits the text of a tenant's cached scripts. Each counts as its length plus scriptOverhead.
	maxScriptBytes = 2 << 20
	scriptOverhead = 128
)

// scriptCache holds a tenant's compiled scripts on this broker. When it is full, it evicts the least recently used
// script that only EVAL has added or, if there is none, the least recently used one of SCRIPT LOAD. Clients load a script
// again when they get NOSCRIPT.
type scriptCache struct {
	mu    sync.Mutex
	bySHA map[string]cachedScript
	// evaluated and loaded hold each *script in one of them, the least recently used first.
	evaluated, loaded list.List
	bytes             int
}

// cachedScript is the location of a script in one of the lists of a scriptCache.
type cachedScript struct {
	list    *list.List
	element *list.Element
}

// find returns the script with a hash in either case, or nil. It counts as a use.
func (c *scriptCache) find(sha []byte) *script {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, ok := c.bySHA[string(sha)]
	if !ok && len(sha) == 2*sha1.Size {
		at, ok = c.bySHA[string(bytes.ToLower(sha))]
	}
	if !ok {
		return nil
	}
	at.list.MoveToBack(at.element)
	return at.element.Value.(*script)
}

// add adds a script, or counts a use of it. Once a script has been added with loaded set, it stays a loaded one.
func (c *scriptCache) add(s *script, loaded bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	to := &c.evaluated
	at, cached := c.bySHA[s.sha]
	if loaded || at.list == &c.loaded {
		to = &c.loaded
	}
	if cached {
		c.remove(at.list, at.element)
	}
	for c.bytes += s.size; c.bytes > maxScriptBytes; {
		from := &c.evaluated
		if from.Len() == 0 {
			from = &c.loaded
		}
		c.remove(from, from.Front())
	}
	if c.bySHA == nil {
		c.bySHA = map[string]cachedScript{}
	}
	c.bySHA[s.sha] = cachedScript{to, to.PushBack(s)}
}

func (c *scriptCache) remove(from *list.List, e *list.Element) {
	s := from.Remove(e).(*script)
	c.bytes -= s.size
	delete(c.bySHA, s.sha)
}

// copyTo adds all scripts to another cache. No other goroutine may use c.
func (c *scriptCache) copyTo(other *scriptCache) {
	for _, from := range []*list.List{&c.loaded, &c.evaluated} {
		for e := from.Front(); e != nil; e = e.Next() {
			other.add(e.Value.(*script), from == &c.loaded)
		}
	}
}

func (c *scriptCache) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.evaluated.Init()
	c.loaded.Init()
	c.bySHA, c.bytes = nil, 0
}
