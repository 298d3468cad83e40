//go:build simruntime

package clustersim

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

func readOptions() []client.GetOption { return pick(nil, nil, []client.GetOption{client.ByQuorum()}) }

// cacheWorkload has contended keys with a watcher, and keys that are written once.
func cacheWorkload(w *world) {
	w.createTopic("cache", client.TopicCache)
	m := newRegisterModel()
	for i := range 3 {
		a := w.actor(fmt.Sprint("cas", i))
		w.repeat(func(ctx context.Context) { m.increment(ctx, a, nativeRegisters{a.Cache("cache")}) })
	}
	w.watchRegisters("cache")
	w.writeColdKeys("cache")
}

// registers is a protocol's compare-and-set. A missing key has the empty version.
type registers interface {
	load(ctx context.Context, key string) (value []byte, version string, err error)
	swap(ctx context.Context, key, version string, value []byte) error
}

type nativeRegisters struct{ *client.Cache }

func (c nativeRegisters) load(ctx context.Context, key string) ([]byte, string, error) {
	item, found, err := c.Get(ctx, []byte(key), readOptions()...)
	if !found {
		return nil, "", err
	}
	return item.Value, item.Version, err
}

func (c nativeRegisters) swap(ctx context.Context, key, version string, value []byte) error {
	_, err := c.Put(ctx, []byte(key), value, ifUnchanged(version))
	return err
}

func ifUnchanged(version string) client.WriteOption {
	if version == "" {
		return client.IfAbsent()
	}
	return client.IfVersion(version)
}

// registerModel checks keys that are incremented with compare-and-set. Values only grow, so a stale read is recognized
// without a search for a linearization.
type registerModel struct {
	newest   map[string]int   // the highest value of each key that was visible
	replaced map[string]bool  // the pairs of key and value that a swap has replaced
	rejected map[string]error // the values of swaps that had no effect
}

func newRegisterModel() *registerModel {
	return &registerModel{newest: map[string]int{}, replaced: map[string]bool{}, rejected: map[string]error{}}
}

func (m *registerModel) increment(ctx context.Context, a *actor, r registers) {
	a.retryConflicts(func() error { return m.tryIncrement(ctx, a, r, fmt.Sprint("hot", rand.N(6))) })
}

// retryConflicts repeats a conditional write that has lost a race, since that is neither progress nor an error.
func (a *actor) retryConflicts(write func() error) {
	for range 3 {
		if err := write(); status.CodeOf(err) != status.ConditionFailed {
			a.note(err)
			return
		}
	}
}

func (m *registerModel) tryIncrement(ctx context.Context, a *actor, r registers, key string) error {
	least := m.newest[key]
	old, version, err := r.load(ctx, key)
	if err != nil {
		return err
	}
	n := number(old)
	if n < least {
		a.w.failf("stale-read", "%s read %d from %s after %d was visible", a.name, n, key, least)
	}
	if err := m.rejected[string(old)]; err != nil {
		a.w.failf("false-rejection", "%s has the value %d of a put that failed with %v", key, n, err)
	}
	m.newest[key] = max(m.newest[key], n)
	next, pair := fmt.Append(value(n+1), rand.Uint64()), fmt.Sprint(key, "=", n)
	if err = r.swap(ctx, key, version, next); noEffect(err) {
		m.rejected[string(next)] = err
	} else if err == nil {
		if m.replaced[pair] {
			a.w.failf("two-winners", "two puts replaced %s", pair)
		}
		m.replaced[pair], m.newest[key] = true, max(m.newest[key], n+1)
	}
	return err
}

// watchRegisters checks that a watch gets every increment, unless it reports a gap.
func (w *world) watchRegisters(topic string) {
	a, watched := w.actor("watcher"), map[string]int{}
	w.poll(func(ctx context.Context) {
		for c, err := range a.Cache(topic).Watch(ctx, client.WatchConfig{Prefix: []byte("hot"), Retained: true}) {
			if _, gap := errors.AsType[*client.GapError](err); gap || !a.note(err) {
				return
			}
			key, n := string(c.Item.Key), number(c.Item.Value)
			if last, ok := watched[key]; c.Kind == client.ValuePut && ok && n != last+1 {
				w.failf("watch", "the watch of %s went from %d to %d without a gap", key, last, n)
			}
			if watched[key] = n; c.Kind == client.ResyncBegin {
				clear(watched)
			}
		}
	})
}

// writeColdKeys writes keys once and deletes some. Compaction must preserve both kinds.
func (w *world) writeColdKeys(topic string) {
	a, n := w.actor("cold-writer"), 0
	present := map[string]bool{} // omits the keys whose last write has an unknown outcome
	w.repeat(func(ctx context.Context) {
		n++
		c, key, old := a.Cache(topic), fmt.Sprint("cold", n), fmt.Sprint("cold", rand.N(n))
		if _, err := c.Put(ctx, []byte(key), value(n)); a.note(err) || noEffect(err) {
			present[key] = err == nil
		}
		want, known := present[old]
		if _, found, err := c.Get(ctx, []byte(old)); err == nil && known && found != want {
			w.failf("cold-key", "%s: found is %v, want %v", old, found, want)
		}
		if want && chance(2) {
			if delete(present, old); a.note(c.Delete(ctx, []byte(old))) {
				present[old] = false
			}
		}
	})
	w.finally("scan", func(ctx context.Context) error {
		items, err := client.Collect(w.admin.Cache(topic).Scan(ctx, nil))
		for key, want := range present {
			if found := slices.ContainsFunc(items, func(i client.Item) bool { return string(i.Key) == key }); err == nil && found != want {
				w.failf("cold-key", "scan of %s: found is %v, want %v", key, found, want)
			}
		}
		return err
	})
}

// sumModel checks a counter to which clients add 1. Its sum lies between the adds that are known to count and those
// that may count.
type sumModel struct{ least, acked, most int64 }

func (m *sumModel) read(a *actor, get func() (int64, error)) {
	floor := m.least
	if sum, err := get(); !a.failed(err) && (sum < floor || sum > m.most) {
		a.w.failf("sum", "%s read %d, want %d to %d", a.name, sum, floor, m.most)
	}
}

// add calls increment. If that is idempotent, it is retried after an unknown outcome and must still count only once.
func (m *sumModel) add(a *actor, idempotent bool, increment func() (int64, error)) {
	floor := m.least
	m.most++
	sum, err := increment()
	if noEffect(err) {
		m.most--
	} else {
		for idempotent && a.failed(err) && a.w.pause(a.w.writing) {
			sum, err = increment()
		}
	}
	if !a.note(err) {
		return
	}
	if sum <= floor || sum > m.most {
		a.w.failf("sum", "an add of %s returned %d, want %d to %d", a.name, sum, floor+1, m.most)
	}
	m.acked++
	m.least = max(m.least, sum, m.acked)
}

// counterWorkload reads and increments counters. One of its clients uses message IDs.
func counterWorkload(w *world) {
	w.createTopic("counter", client.TopicCounter)
	var sums [6]sumModel
	for i := range 3 {
		a := w.actor(fmt.Sprint("adder", i))
		w.repeat(func(ctx context.Context) {
			k := rand.N(len(sums))
			c, key := a.Counter("counter"), fmt.Append(nil, "k", k)
			var options []client.WriteOption
			if i == 0 {
				options = append(options, client.MessageID(fmt.Sprint(rand.Uint64())))
			}
			sums[k].read(a, func() (int64, error) { return c.Get(ctx, key, readOptions()...) })
			sums[k].add(a, i == 0, func() (int64, error) { return c.Add(w.writing, key, 1, options...) })
		})
	}
}
