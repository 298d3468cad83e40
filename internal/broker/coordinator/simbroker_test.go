package coordinator_test

import (
	"bytes"
	"context"
	"log/slog"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// simBroker is one simulated broker process. Its fields are guarded by world.mu.
type simBroker struct {
	w   *world
	rng *rand.Rand
	at  int // index among the brokers, kept across restarts
	// home is the broker that this one believes to be the coordinator.
	home int
	// ending is true while the process shuts down. Once dead is set, its actions have no effect and its
	// messages are dropped.
	ending, dead bool
	answer       func(context.Context, rq.Part, wire.Message) (wire.Message, error)
	c            *coordinator.Coordinator
}

func (w *world) start(at int) *simBroker {
	w.mu.Lock()
	b := &simBroker{w: w, rng: w.split(), at: at, home: w.home}
	w.mu.Unlock()
	cfg := coordinator.Config{SweepEvery: 20*time.Second + time.Second/3, RestAfter: time.Second} // an odd interval, so that no two timers fire together
	cfg.BusyFor = time.Millisecond
	if b.rng.IntN(2) == 0 {
		cfg.ReadAheadBytes = 20_000 // enough for only a few records
	}
	if b.rng.IntN(2) == 0 {
		cfg.MaxLine = 2
	}
	if b.rng.IntN(2) == 0 {
		cfg.MaxStored = 1 // every record needs an overflow entry
	}
	if at > 0 {
		cfg.MinBaseBytes = 1 // takes effect at level 7
	}
	b.c = coordinator.New(b, cfg)
	return b
}

// travel simulates the transit of a message to or from the broker.
func (b *simBroker) travel() error {
	b.w.mu.Lock()
	defer b.w.mu.Unlock()
	return b.w.travel(b, b.rng)
}

func (b *simBroker) Log() *slog.Logger               { return slog.New(slog.DiscardHandler) }
func (b *simBroker) Registry() prometheus.Registerer { return prometheus.NewRegistry() }
func (b *simBroker) Now() ident.Timestamp            { return now() }

// Level returns the feature level, which rises during the run.
func (b *simBroker) Level() int {
	if b.w.moves.Load() {
		return 7
	}
	if b.w.lateWrites.Load() {
		return max(int(b.w.level.Load()), 4)
	}
	if b.w.cuts {
		return max(int(b.w.level.Load()), 1)
	}
	if time.Since(b.w.began) < faultDuration/2 {
		return 1
	}
	return 2
}

func (b *simBroker) SetCoordinator(c node.CoordinatorHooks) { b.answer = c.Handle }

func storeOf(at int) ident.StoreID { return ident.StoreID{byte(at + 1)} }

func (b *simBroker) Forward(ctx context.Context, to ident.StoreID, part rq.Part, _ wire.Type, m wire.Message) (wire.Message, error) {
	u, ok := ctx.Value(userKey{}).(*user)
	if !ok { // the request originates in the broker itself
		u = &user{b.w, b.rng}
	}
	b.w.mu.Lock()
	there := b.w.brokers[to[0]-1]
	down := there.dead
	b.w.mu.Unlock()
	if u.travel(b) != nil || down {
		return nil, status.New(status.Unavailable, "it cannot be reached")
	}
	res, err := there.answer(ctx, part, m)
	if u.travel(there) != nil || u.travel(b) != nil {
		return nil, status.New(status.Unknown, "the connection broke")
	}
	return res, err
}

func (b *simBroker) StateStore(_ context.Context, name string) (*statestore.Store, error) {
	return statestore.New(simKeys{b, b.w.caches[name], max(slices.Index(statestore.StateTopics(), name), 0)}), nil
}

func (b *simBroker) HasStateStore(name string) bool { return b.w.caches[name] != nil }

func (b *simBroker) KnowsStateStore(name string) bool { return b.HasStateStore(name) }

func (b *simBroker) ProtectStateStores(context.Context, []ident.TopicID) {}

// simCache simulates an internal cache.
type simCache struct {
	values map[string]kv.KeyValue
	writes int
	// waiting holds, by key, changes that are appended but not committed. They commit with the key's next
	// change.
	waiting map[string][]func()
	// heard is called for every change, with an empty value for a deletion.
	heard func(key string, value []byte)
}

func newSimCache() *simCache {
	return &simCache{values: map[string]kv.KeyValue{}, waiting: map[string][]func(){}}
}

var errCondition = status.New(status.ConditionFailed, "the key has another version")

// change applies w after any uncommitted changes of the same key.
func (c *simCache) change(w *leader.KeyWrite) (kv.KeyResult, error) {
	key := string(w.Key)
	waiting := c.waiting[key]
	delete(c.waiting, key)
	for _, f := range waiting {
		f()
	}
	now, found := c.values[key]
	if w.IfAbsent && found || w.IfVersion != "" && now.Version != w.IfVersion {
		return kv.KeyResult{}, errCondition
	}
	c.writes++
	if c.heard != nil && !statestore.IsReservation(w.Value) {
		c.heard(key, w.Value)
	}
	if w.Change == leader.KeyDelete {
		delete(c.values, key)
		return kv.KeyResult{}, nil
	}
	now = kv.KeyValue{Key: bytes.Clone(w.Key), Found: true, Value: bytes.Clone(w.Value), Version: versionOf(c.writes).String()}
	c.values[key] = now
	return kv.KeyResult{Version: now.Version}, nil
}

// simKeys is one broker's view of a simCache.
type simKeys struct {
	b *simBroker
	*simCache
	// part is the part number of the states in the cache.
	part int
}

// leader returns the broker that leads this cache when home leads the cache of the first parts.
func (k simKeys) leader(home int) int { return (home + k.part) % simBrokers }

func (k simKeys) Change(w leader.KeyWrite, done func(kv.KeyResult, error)) {
	world := k.b.w
	go func() {
		err := k.b.travel()
		if err != nil {
			done(kv.KeyResult{}, err)
			return
		}
		world.mu.Lock()
		// Only dead letters and the schedule have a listener. States are written conditionally.
		late := k.heard != nil && w.Change != leader.KeyDelete || world.moves.Load() && (w.IfAbsent || w.IfVersion != "")
		if world.lateWrites.Load() && !world.calm && late && k.b.rng.IntN(10) == 0 {
			world.counts["late writes"]++
			time.AfterFunc(draw(k.b.rng, faultDuration), func() {
				world.mu.Lock()
				defer world.mu.Unlock()
				_, _ = k.change(&w)
			})
			world.mu.Unlock()
			done(kv.KeyResult{}, status.New(status.Unknown, "the connection broke"))
			return
		}
		if !world.calm && k.b.rng.IntN(30) == 0 {
			// The write is applied after a delay, or with the key's next write.
			made := false
			late := func() {
				if !made {
					made = true
					_, _ = k.change(&w)
				}
			}
			k.waiting[string(w.Key)] = append(k.waiting[string(w.Key)], late)
			after := draw(k.b.rng, 3*time.Second)
			world.mu.Unlock()
			done(kv.KeyResult{}, status.New(status.NoQuorum, "too few replicas answered"))
			time.AfterFunc(after, func() {
				world.mu.Lock()
				defer world.mu.Unlock()
				late()
			})
			return
		}
		res, err := k.change(&w)
		world.mu.Unlock()
		if broken := k.b.travel(); broken != nil {
			err = broken
		}
		done(res, err)
	}()
}

func (k simKeys) ChangeEach(writes []leader.KeyWrite, done func(int, kv.KeyResult, error)) {
	for i, w := range writes {
		k.Change(w, func(res kv.KeyResult, err error) { done(i, res, err) })
	}
}

func (k simKeys) ChangeAll(changes []kv.Change, done func(error)) {
	go func() {
		var writing errgroup.Group
		for _, c := range changes {
			w := leader.KeyWrite{Key: c.Key, Value: c.Value}
			if c.Value == nil {
				w.Change = leader.KeyDelete
			}
			answered := make(chan error, 1)
			k.Change(w, func(_ kv.KeyResult, err error) { answered <- err })
			writing.Go(func() error { return <-answered })
		}
		done(writing.Wait())
	}()
}

func (k simKeys) Value(_ context.Context, key []byte) (kv.KeyValue, error) {
	if err := k.b.travel(); err != nil {
		return kv.KeyValue{}, err
	}
	k.b.w.mu.Lock()
	v := k.values[string(key)]
	k.b.w.mu.Unlock()
	return v, k.b.travel()
}

func (k simKeys) Page(_ context.Context, q kv.KeyScan) (page kv.KeyPage, err error) {
	k.b.w.mu.Lock()
	transactions := k.b.w.targets != nil
	k.b.w.mu.Unlock()
	if !transactions && bytes.HasPrefix(q.Prefix, []byte{statestore.EntryKind}) {
		return page, nil // runs without transactions have no entries
	}
	if err := k.b.travel(); err != nil {
		return page, err
	}
	k.b.w.mu.Lock()
	if few := 1 + k.b.rng.IntN(4); q.Limit == 0 || few < q.Limit {
		q.Limit = few
	}
	for _, key := range slices.Sorted(maps.Keys(k.values)) {
		if !bytes.HasPrefix([]byte(key), q.Prefix) || q.After != nil && key <= string(q.After) {
			continue
		}
		if len(page.Items) == q.Limit {
			page.Next = page.Items[q.Limit-1].Key
			break
		}
		page.Items = append(page.Items, k.values[key])
	}
	slow := time.Duration(0)
	if !k.b.w.calm && k.b.rng.IntN(3) == 0 {
		slow = draw(k.b.rng, 8*time.Second)
	}
	k.b.w.mu.Unlock()
	if slow > 0 {
		<-time.After(slow) // see world.travel
	}
	return page, k.b.travel()
}

func (k simKeys) Home([]byte) ident.StoreID {
	k.b.w.mu.Lock()
	defer k.b.w.mu.Unlock()
	if k.leader(k.b.home) == k.b.at {
		return ident.StoreID{}
	}
	return storeOf(k.leader(k.b.home))
}

func (k simKeys) LeaderEpoch([]byte) ident.Epoch {
	k.b.w.mu.Lock()
	defer k.b.w.mu.Unlock()
	if k.b.dead || k.leader(k.b.w.home) != k.b.at || k.b.w.unsure {
		return 0
	}
	return k.b.w.epoch
}

// letterOf decodes a stored dead letter.
func letterOf(value []byte) *quirev1.DeadLetter {
	letter := &quirev1.DeadLetter{}
	if value[0] == 0 { // the record's value is in an overflow entry
		value = value[1:]
	}
	if err := letter.UnmarshalVT(value); err != nil {
		panic(err)
	}
	return letter
}
