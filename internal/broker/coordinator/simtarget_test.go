package coordinator_test

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// This file simulates what transactions need of a broker: atomic writes to the state stores, and the topics that
// effects write to. The cluster simulation covers the real ranges behind both.

// simTargets simulates the target topics, each as one range. Its fields are guarded by world.mu.
type simTargets struct {
	// last holds the last ID that each topic has applied from each state store, and held the conditions that held.
	last map[simRoute]outbox.ID
	held map[simRoute][]outbox.ID
	// versions counts the puts of each key. The count is the key's version.
	versions map[string]int
	// downUntil is when each topic accepts deliveries again.
	downUntil map[string]time.Time
	// applied is called for each effect that is applied.
	applied func(*outbox.Effect)
}

type simRoute struct {
	store ident.TopicID
	topic string
}

func versionOf(n int) keyindex.Version { return keyindex.Version{Epoch: 1, Offset: ident.Offset(n)} }

// apply applies the effects of a delivery that the topic has not seen.
func (t *simTargets) apply(d *outbox.Delivery) (receipt outbox.Receipt) {
	route := simRoute{d.Store, d.Topic.Name}
	for _, it := range d.Items {
		if it.ID.Compare(t.last[route]) > 0 {
			t.last[route] = it.ID
			if it.Conditional() && it.IfVersion != versionOf(t.versions[string(it.Key)]).String() {
				continue
			}
			if t.applied(it.Effect); it.Kind == outbox.Put {
				t.versions[string(it.Key)]++
			}
			if it.Conditional() {
				t.held[route] = append(t.held[route], it.ID)
			}
		}
		if it.Conditional() && slices.Contains(t.held[route], it.ID) {
			receipt.Held = append(receipt.Held, it.ID)
		}
	}
	t.held[route] = slices.DeleteFunc(t.held[route], func(id outbox.ID) bool { return id.Compare(d.Decided) < 0 })
	return receipt
}

func (b *simBroker) BindEffects(effects []outbox.Effect) error {
	for i := range effects {
		copy(effects[i].Topic.ID[:], effects[i].Topic.Name)
	}
	return nil
}

func (b *simBroker) CheckKeyMemory() error { return nil }

func (b *simBroker) BatchWrites(f func()) { f() }

func (b *simBroker) SyncCatalog(context.Context) error { return nil }

func (b *simBroker) DuplicateWindow(string) (ident.TopicID, time.Duration, error) {
	return simTopicID, time.Hour, nil
}

// Deliver may lose a delivery or its response, and may apply a copy much later.
func (b *simBroker) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	w := b.w
	go func() {
		var receipt outbox.Receipt
		err := b.travel()
		w.mu.Lock()
		if err == nil && time.Now().Before(w.targets.downUntil[d.Topic.Name]) {
			err = status.New(status.DiskFull, "the disk is full")
		}
		if err == nil {
			receipt = w.targets.apply(d)
		}
		if !w.calm && !b.dead && b.rng.IntN(20) == 0 {
			w.later(draw(b.rng, 20*time.Second), func() { w.targets.apply(d) })
		}
		w.mu.Unlock()
		if err == nil {
			err = b.travel()
		}
		done(receipt, err)
	}()
}

// later calls f with w.mu held after a delay.
func (w *world) later(delay time.Duration, f func()) {
	time.AfterFunc(delay, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		f()
	})
}

// ID derives the ID of a state store from its number.
func (k simKeys) ID() ident.TopicID {
	return ident.TopicID{byte(slices.IndexFunc(statestore.StateTopics(), func(name string) bool { return k.b.w.caches[name] == k.simCache }))}
}

// ChangeInOrder may lose the request or its response, and may report an unknown outcome and apply the request later.
func (k simKeys) ChangeInOrder(ops []leader.KeyWrite, done func([]leader.KeyOutcome)) {
	w := k.b.w
	go func() {
		var outcomes []leader.KeyOutcome
		err := k.b.travel()
		w.mu.Lock()
		switch {
		case err != nil:
		case !w.calm && k.b.rng.IntN(25) == 0:
			w.counts["late entries"]++
			w.later(draw(k.b.rng, 30*time.Millisecond<<k.b.rng.IntN(8)), func() { k.changeGroups(ops) })
			err = status.New(status.NoQuorum, "too few replicas answered")
		default:
			outcomes = k.changeGroups(ops)
		}
		w.mu.Unlock()
		if err == nil {
			err = k.b.travel()
		}
		if err != nil {
			outcomes = slices.Repeat([]leader.KeyOutcome{{Err: err}}, len(ops))
		}
		done(outcomes)
	}()
}

// changeGroups applies atomic groups. The caller must hold world.mu.
func (c *simCache) changeGroups(ops []leader.KeyWrite) (outcomes []leader.KeyOutcome) {
	for len(ops) > 0 {
		group := ops[:leader.GroupLen(ops)]
		ops = ops[len(group):]
		failed := slices.IndexFunc(group, func(op leader.KeyWrite) bool { return !c.holds(&op) })
		for i := range group {
			var out leader.KeyOutcome
			switch {
			case i == failed:
				out.Err = leader.ErrKeyChanged
			case failed >= 0:
				out.Err = leader.ErrGroupFailed
			case group[i].Change != leader.KeyCheck:
				res, _ := c.change(&group[i])
				out.Version, out.Err = keyindex.ParseVersion(res.Version)
			}
			outcomes = append(outcomes, out)
		}
	}
	return outcomes
}

// holds reports whether the condition of w holds after any uncommitted changes of its key.
func (c *simCache) holds(w *leader.KeyWrite) bool {
	_, _ = c.change(&leader.KeyWrite{Key: w.Key, IfVersion: "none"}) // fails, after applying those changes
	now, found := c.values[string(w.Key)]
	return !(w.IfAbsent && found || w.IfVersion != "" && now.Version != w.IfVersion)
}
