package directory

import (
	"context"
	"maps"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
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
	return now.Sub(h.used) > coord.IdleTimeout
}

// Hint returns the number of the store to whose leader requests for a group or queue are sent. Without a hint,
// it returns the directory and false.
func (d *Directory) Hint(key []byte) (number int, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	hint := d.hints[string(key)]
	if hint == nil {
		return 0, false
	}
	now := time.Now()
	if hint.expired(now) {
		delete(d.hints, string(key))
		return 0, false
	}
	hint.used = now
	return hint.number, true
}

// rememberEntry updates the hint of a group or queue from its directory entry.
func (d *Directory) rememberEntry(key []byte, entry *ownership.Stored) {
	if entry.Found() {
		d.rememberStore(key, entry.Store)
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.hints, string(key))
}

func (d *Directory) rememberStore(key []byte, number int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.hints[string(key)] = &storeHint{number: number, used: time.Now()}
}

// ForgetHints drops the expired hints.
func (d *Directory) ForgetHints() {
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(d.hints, func(_ string, hint *storeHint) bool { return hint.expired(now) })
}

// refreshTimeout limits a Refresh.
const refreshTimeout = time.Second

// Refresh reads the directory entry of a group or queue, and updates its hint. If the directory does not respond, it
// searches the stores other than the one that the caller has tried. It then returns an error even if it has updated the
// hint.
func (d *Directory) Refresh(ctx context.Context, key []byte, tried int) (ownership.Stored, error) {
	ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
	defer cancel()
	search := time.AfterFunc(searchDelay, func() { d.searchStores(ctx, key, tried, cancel) })
	entry, err := d.Read(ctx, 0, key)
	search.Stop()
	if err == nil {
		_, err = d.Store(ctx, entry.Store) // opened here, because the fast path of a request must not block
	}
	if err == nil {
		d.rememberEntry(key, &entry)
	}
	return entry, err
}

// searchStores asks all state stores, except the directory and the given one, whether they host a group or queue. It
// does not block. If one does, it updates the hint and calls found.
//
// Only the directory can tell a hosted state from a leftover of a restored backup. A wrong hint is harmless, because a
// store's leader serves a state only after the directory has confirmed its location.
func (d *Directory) searchStores(ctx context.Context, key []byte, except int, found func()) {
	for number, name := range statestore.StateTopics() {
		if number == 0 || number == except || !d.b.KnowsStateStore(name) {
			continue
		}
		d.env.Go(func() {
			if d.hosts(ctx, number, key) && ctx.Err() == nil {
				d.rememberStore(key, number)
				found()
			}
		})
	}
}

// hosts reports whether the state store with the given number responds and has a hosted state for a group or queue.
func (d *Directory) hosts(ctx context.Context, number int, key []byte) bool {
	store, err := d.Store(ctx, number)
	if err != nil {
		return false
	}
	raw, err := store.Get(ctx, statestore.HostedKey(key))
	if err != nil {
		return false
	}
	v, err := parseStored(&raw)
	return err == nil && v.Role == ownership.Hosted
}
