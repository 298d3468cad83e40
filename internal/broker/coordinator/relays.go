package coordinator

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
)

// transactor is the part of the broker that transactions need.
type transactor interface {
	BindEffects(effects []outbox.Effect) error
	CheckKeyMemory() error
	CheckNewKeys(ctx context.Context, effects []outbox.Effect) error
	Deliver(d *outbox.Delivery, done func(outbox.Receipt, error))
	BatchWrites(f func())
	SyncCatalog(ctx context.Context) error
	DuplicateWindow(topic string) (ident.TopicID, time.Duration, error)
}

// relays holds the running relays of a broker. A store has one only if it has been used for transactions.
type relays struct {
	mu      sync.Mutex
	byStore map[*statestore.Store]*relay
	// wake asks maintainRelays to check all stores now.
	wake chan struct{}
	txMetrics
}

// startRelays starts the goroutine that finishes the transactions of the state stores that this broker leads.
func (c *Coordinator) startRelays() {
	c.relays.byStore, c.relays.wake = map[*statestore.Store]*relay{}, make(chan struct{}, 1)
	c.registerTxMetrics()
	c.tasks.Go(c.maintainRelays)
}

// relayOf returns the relay of a store, which it starts if necessary.
func (c *Coordinator) relayOf(ctx context.Context, store *statestore.Store) (*relay, error) {
	c.relays.mu.Lock()
	r := c.relays.byStore[store]
	if r == nil {
		r = newRelay(c, store)
		c.relays.byStore[store] = r
		c.tasks.Go(r.start)
	}
	c.relays.mu.Unlock()
	select {
	case <-r.started:
		return r, r.startErr
	case <-ctx.Done():
	case <-c.ctx.Done():
	}
	return nil, errNotCoordinator
}

// runningRelay returns the relay of a store, or nil if it has none or is still starting one.
func (c *Coordinator) runningRelay(store *statestore.Store) *relay {
	c.relays.mu.Lock()
	defer c.relays.mu.Unlock()
	if r := c.relays.byStore[store]; r != nil {
		select {
		case <-r.started:
			return r
		default:
		}
	}
	return nil
}

func (c *Coordinator) allRelays() []*relay {
	c.relays.mu.Lock()
	defer c.relays.mu.Unlock()
	return slices.Collect(maps.Values(c.relays.byStore))
}

func (c *Coordinator) forgetRelay(r *relay) {
	c.relays.mu.Lock()
	defer c.relays.mu.Unlock()
	if c.relays.byStore[r.store] == r {
		delete(c.relays.byStore, r.store)
	}
}

// wakeRelays makes maintainRelays check now for state stores that have outbox entries but no relay.
func (c *Coordinator) wakeRelays() {
	select {
	case c.relays.wake <- struct{}{}:
	default:
	}
}

// storeCheck records the last call of checkRelay for one state store.
type storeCheck struct {
	// busy is true while a check is running. A store without a quorum must not delay the others.
	busy bool
	// epoch is this broker's leader epoch at the last successful check, and at is the time of that check. at is
	// zero if the store must be checked again.
	epoch ident.Epoch
	at    time.Time
}

// maintainRelays ensures that each state store with outbox entries has a relay on its leader, even if no client sends a
// request. It checks a store when this broker becomes its leader, after wakeRelays, and otherwise every
// Config.SweepEvery.
func (c *Coordinator) maintainRelays() {
	names, fence := statestore.StateTopics(), []byte(statestore.FenceKey)
	var mu sync.Mutex
	checks := make([]storeCheck, len(names))
	for woken := false; ; {
		for number, name := range names {
			if !c.b.KnowsStateStore(name) {
				continue
			}
			store, err := c.partStore(c.ctx, number)
			if err != nil {
				continue
			}
			remote, epoch := !store.Home(fence).IsZero(), store.LeaderEpoch(fence)
			if r := c.runningRelay(store); r != nil && remote {
				r.stop()
			}
			mu.Lock()
			check := &checks[number]
			if woken || remote || epoch != 0 && epoch != check.epoch || time.Since(check.at) > c.cfg.SweepEvery {
				check.at = time.Time{}
			}
			if !remote && !check.busy && check.at.IsZero() {
				*check = storeCheck{true, epoch, time.Now()}
				c.tasks.Go(func() {
					err := c.checkRelay(store)
					mu.Lock()
					defer mu.Unlock()
					if check.busy = false; err != nil {
						check.at = time.Time{}
					}
				})
			}
			mu.Unlock()
		}
		select {
		case <-c.relays.wake:
			woken = true
		case <-time.After(c.cfg.MaintenanceEvery):
			woken = false
		case <-c.ctx.Done():
			for _, r := range c.allRelays() {
				r.stop()
			}
			return
		}
	}
}

// checkRelay stops a state store's relay if a newer relay has fenced it, and starts one if the store has outbox entries
// but no relay.
func (c *Coordinator) checkRelay(store *statestore.Store) error {
	ctx, cancel := context.WithTimeout(c.ctx, coordinatorTimeout)
	defer cancel()
	if r := c.runningRelay(store); r != nil {
		fence, err := store.Get(ctx, []byte(statestore.FenceKey))
		if err != nil || fence.Version == r.fence {
			return err
		}
		r.stop()
	}
	found, err := store.HasEntries(ctx, []byte{statestore.EntryKind})
	if found {
		_, err = c.relayOf(ctx, store)
	}
	if isPermanent(err) && c.ctx.Err() == nil {
		c.log.Warn("failed to take over unfinished transactions", "err", err)
	}
	return err
}
