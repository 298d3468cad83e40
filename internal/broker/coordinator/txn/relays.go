package txn

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/outbox"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Broker is the part of a broker that transactions need.
type Broker interface {
	coord.Forwarder
	Targets
	MessageScopes
	BatchWrites(f func())
	CheckKeyMemory() error
	KnowsStateStore(name string) bool
	SyncCatalog(ctx context.Context) error
}

// Targets validates effects and applies them to their topics.
type Targets interface {
	BindEffects(effects []outbox.Effect) error
	CheckNewKeys(ctx context.Context, effects []outbox.Effect) error
	Deliver(d *outbox.Delivery, done func(outbox.Receipt, error))
	RangeStarts(topic ident.TopicID) []ident.Position
}

// MessageScopes describes the topics to which message IDs belong.
type MessageScopes interface {
	DuplicateWindow(topic string) (ident.TopicID, time.Duration, error)
	Deleted(topic ident.TopicID) bool
	Predecessors(topic ident.TopicID) []ident.TopicID
}

// Config configures Relays.
type Config struct {
	// MaintenanceEvery and SweepEvery are the fields of coordinator.Config.
	MaintenanceEvery, SweepEvery time.Duration
	// MaxBytes limits the memory of one store's unfinished entries, within the bounds of package outbox.
	MaxBytes int64
	// PartOf returns the queue shard that has stored an entry with the given input.
	PartOf func(input []byte) rq.Part
}

// Relays holds the running relays of a broker. A store has one only if it has been used for transactions. Relays is safe
// for concurrent use.
type Relays struct {
	env      *coord.Env
	b        Broker
	dir      *directory.Directory
	sessions *session.Table
	cfg      Config
	// wake asks Run to check all stores now.
	wake chan struct{}
	txMetrics

	mu      sync.Mutex
	byStore map[*statestore.Store]*relay
}

// NewRelays returns an empty set of relays. The caller must call Run.
func NewRelays(env *coord.Env, b Broker, dir *directory.Directory, sessions *session.Table, cfg Config) *Relays {
	rs := &Relays{
		env: env, b: b, dir: dir, sessions: sessions, cfg: cfg,
		wake: make(chan struct{}, 1), byStore: map[*statestore.Store]*relay{},
	}
	rs.registerTxMetrics()
	return rs
}

// relayOf returns the relay of a store, which it starts if necessary.
func (rs *Relays) relayOf(ctx context.Context, store *statestore.Store) (*relay, error) {
	rs.mu.Lock()
	r := rs.byStore[store]
	if r == nil {
		r = newRelay(rs, store)
		rs.byStore[store] = r
		rs.env.Go(r.start)
	}
	rs.mu.Unlock()
	select {
	case <-r.started:
		return r, r.startErr
	case <-ctx.Done():
	case <-rs.env.Ctx.Done():
	}
	return nil, coord.ErrNotCoordinator
}

// runningRelay returns the relay of a store, or nil if it has none or is still starting one.
func (rs *Relays) runningRelay(store *statestore.Store) *relay {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if r := rs.byStore[store]; r != nil {
		select {
		case <-r.started:
			return r
		default:
		}
	}
	return nil
}

func (rs *Relays) allRelays() []*relay {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return slices.Collect(maps.Values(rs.byStore))
}

func (rs *Relays) forgetRelay(r *relay) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byStore[r.store] == r {
		delete(rs.byStore, r.store)
	}
}

// wakeRelays makes Run check now for state stores that have outbox entries but no relay.
func (rs *Relays) wakeRelays() {
	select {
	case rs.wake <- struct{}{}:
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

// Run ensures that each state store with outbox entries has a relay on its leader, even if no client sends a
// request. It checks a store when this broker becomes its leader, after wakeRelays, and otherwise every
// Config.SweepEvery.
func (rs *Relays) Run() {
	names, fence := statestore.StateTopics(), []byte(statestore.FenceKey)
	var mu sync.Mutex
	checks := make([]storeCheck, len(names))
	for woken := false; ; {
		for number, name := range names {
			if !rs.b.KnowsStateStore(name) {
				continue
			}
			store, err := rs.dir.Store(rs.env.Ctx, number)
			if err != nil {
				continue
			}
			remote, epoch := !store.Home(fence).IsZero(), store.LeaderEpoch(fence)
			if r := rs.runningRelay(store); r != nil && remote {
				r.stop()
			}
			mu.Lock()
			check := &checks[number]
			if woken || remote || epoch != 0 && epoch != check.epoch || time.Since(check.at) > rs.cfg.SweepEvery {
				check.at = time.Time{}
			}
			if !remote && !check.busy && check.at.IsZero() {
				*check = storeCheck{true, epoch, time.Now()}
				rs.env.Go(func() {
					err := rs.checkRelay(store)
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
		case <-rs.wake:
			woken = true
		case <-time.After(rs.cfg.MaintenanceEvery):
			woken = false
		case <-rs.env.Ctx.Done():
			for _, r := range rs.allRelays() {
				r.stop()
			}
			return
		}
	}
}

// checkRelay stops a state store's relay if a newer relay has fenced it, and starts one if the store has outbox entries
// but no relay.
func (rs *Relays) checkRelay(store *statestore.Store) error {
	ctx, cancel := context.WithTimeout(rs.env.Ctx, coord.Timeout)
	defer cancel()
	if r := rs.runningRelay(store); r != nil {
		fence, err := store.Get(ctx, []byte(statestore.FenceKey))
		if err != nil || fence.Version == r.fence {
			return err
		}
		r.stop()
	}
	found, err := store.HasEntries(ctx, []byte{statestore.EntryKind})
	if found {
		_, err = rs.relayOf(ctx, store)
	}
	if coord.IsPermanent(err) && rs.env.Ctx.Err() == nil {
		rs.env.Log.Warn("failed to take over unfinished transactions", "err", err)
	}
	return err
}
