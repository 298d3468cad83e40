package coordinator

import (
	"context"
	"maps"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/statestore"
)

const (
	// residentHintLifetime is how long an unused hint that names the directory stays valid. It is short because every
	// group and queue starts in the directory and most soon move on. A request that followed an outdated hint would
	// wait for the directory's leader even if that has stopped responding.
	residentHintLifetime = time.Second
	// searchDelay is how long a lookup waits for the directory before it also asks the other state stores.
	searchDelay = 100 * time.Millisecond
)

// storeHint is the store in which this broker last found a group or queue. It is only a cache: a broker that
// receives a request for a state that it has not loaded reads the directory.
type storeHint struct {
	number int
	// used is the time of the last request.
	used time.Time
}

func (h *storeHint) expired(now time.Time) bool {
	if h.number == 0 {
		return now.Sub(h.used) > residentHintLifetime
	}
	return now.Sub(h.used) > idleTimeout
}

// hintedStore returns the number of the store to whose leader requests for a group or queue are sent. Without a hint,
// it returns the directory and false.
func (c *Coordinator) hintedStore(key []byte) (number int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	hint := c.hints[string(key)]
	if hint == nil {
		return 0, false
	}
	now := time.Now()
	if hint.expired(now) {
		delete(c.hints, string(key))
		return 0, false
	}
	hint.used = now
	return hint.number, true
}

// rememberEntry updates the hint of a group or queue from its directory entry.
func (c *Coordinator) rememberEntry(key []byte, entry *storedValue) {
	if entry.found() {
		c.rememberStore(key, entry.Store)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.hints, string(key))
}

func (c *Coordinator) rememberStore(key []byte, number int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hints[string(key)] = &storeHint{number: number, used: time.Now()}
}

// forgetHints drops the expired hints.
func (c *Coordinator) forgetHints() {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(c.hints, func(_ string, hint *storeHint) bool { return hint.expired(now) })
}

// needsLookup reports whether a located request would go to the directory's leader only for lack of a hint. Unless
// this broker is that leader, the group or queue is looked up first, because a lookup can do without the directory.
func (c *Coordinator) needsLookup(s *requestTarget) bool {
	return !s.hinted && s.store.LeaderEpoch(s.key) == 0 && c.b.Level().Has(feature.SpreadReaders) && c.b.NodeCount() > 1
}

// searchStores asks all state stores, except the directory and the given one, whether they host a group or queue. It
// does not block. If one does, it updates the hint and calls found.
//
// Only the directory can tell a hosted state from a leftover of a restored backup. A wrong hint is harmless, because a
// store's leader serves a state only after the directory has confirmed its location.
func (c *Coordinator) searchStores(ctx context.Context, key []byte, except int, found func()) {
	for number, name := range statestore.StateTopics() {
		if number == 0 || number == except || !c.b.KnowsStateStore(name) {
			continue
		}
		c.tasks.Go(func() {
			if c.hosts(ctx, number, key) && ctx.Err() == nil {
				c.rememberStore(key, number)
				found()
			}
		})
	}
}

// hosts reports whether the state store with the given number responds and has a hosted state for a group or queue.
func (c *Coordinator) hosts(ctx context.Context, number int, key []byte) bool {
	store, err := c.partStore(ctx, number)
	if err != nil {
		return false
	}
	raw, err := store.Get(ctx, statestore.HostedKey(key))
	if err != nil {
		return false
	}
	v, err := parseStored(&raw)
	return err == nil && v.Role == statestore.Hosted
}
