//go:build ci

package e2e

import (
	"context"
	"fmt"
	"sync"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/keyhistory"
)

// watcher watches the cache of a keyWorkload, starting with its existing values.
type watcher struct {
	a    *keyWorkload
	cl   *client.Client
	stop context.CancelFunc
	over sync.WaitGroup

	mu      sync.Mutex
	listed  bool // the initial values have been received
	changes map[string][]client.Change
	last    map[string]keyindex.Version
	more    chan struct{}
}

// watch starts a watcher and waits until it has received the initial values.
func (a *keyWorkload) watch(cl *client.Client) *watcher {
	a.t.Helper()
	ctx, stop := context.WithCancel(a.t.Context())
	w := &watcher{a: a, cl: cl, stop: stop, changes: map[string][]client.Change{}, last: map[string]keyindex.Version{}, more: make(chan struct{})}
	w.over.Go(func() {
		for c, err := range cl.Cache(cacheTopic).Watch(ctx, client.WatchConfig{Retained: true}) {
			if ctx.Err() != nil {
				return
			}
			if err != nil {
				a.t.Errorf("the watch: %v", err)
				return
			}
			w.take(&c)
		}
	})
	a.t.Cleanup(func() {
		stop()
		w.over.Wait()
	})
	w.until("the values that are there", func() bool { return w.listed })
	return w
}

// take records a change and checks that each key's versions increase.
func (w *watcher) take(c *client.Change) {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch c.Kind {
	case client.ResyncBegin:
		return
	case client.ResyncEnd:
		w.listed = true
	default:
		key := string(c.Item.Key)
		version, err := keyindex.ParseVersion(c.Item.Version)
		if err != nil || version.Compare(w.last[key]) <= 0 {
			w.a.t.Errorf("key %s has version %v after %v, %v", key, version, w.last[key], err)
		}
		w.last[key] = version
		w.changes[key] = append(w.changes[key], *c)
	}
	close(w.more)
	w.more = make(chan struct{})
}

// until waits until f returns true. It calls f with w.mu held, after each change.
func (w *watcher) until(what string, f func() bool) {
	w.a.t.Helper()
	ctx, cancel := context.WithTimeout(w.a.t.Context(), waitTimeout)
	defer cancel()
	w.mu.Lock()
	defer w.mu.Unlock()
	for !f() {
		more := w.more
		w.mu.Unlock()
		select {
		case <-more:
			w.mu.Lock()
		case <-ctx.Done():
			w.mu.Lock()
			w.a.t.Fatalf("watcher missed %s", what)
		}
	}
}

// end checks that the watch delivered every successful write that started at or after since. The clients must
// have stopped.
func (w *watcher) end(since int64) {
	t := w.a.t
	t.Helper()
	keys := map[string]bool{}
	for _, op := range w.a.history[cacheTopic] {
		keys[op.Key] = true
	}
	for key := range keys {
		version, err := w.cl.Cache(cacheTopic).Put(t.Context(), []byte(key), []byte("the end"))
		if err != nil {
			t.Fatal(err)
		}
		want, _ := keyindex.ParseVersion(version)
		w.until("the last value of "+key, func() bool { return w.last[key].Compare(want) >= 0 })
	}
	w.stop()
	w.over.Wait()
	told := map[string]int{}
	deleted := map[string]int{}
	for key, changes := range w.changes {
		for _, c := range changes {
			if c.Kind == client.ValueDeleted {
				deleted[key]++
			} else {
				told[fmt.Sprintf("%s is %s in version %s", key, c.Item.Value, c.Item.Version)]++
			}
		}
	}
	for _, op := range w.a.history[cacheTopic] {
		if int64(op.Start) < since || op.Outcome != keyhistory.Succeeded {
			continue
		}
		switch op.Verb {
		case keyhistory.Put:
			if is := fmt.Sprintf("%s is %s in version %s", op.Key, op.Value, op.Version); told[is] != 1 {
				t.Errorf("watcher got %d notifications that %s, want 1", told[is], is)
			}
		case keyhistory.Delete:
			if deleted[op.Key]--; deleted[op.Key] == -1 {
				t.Errorf("watcher missed the deletion of %s", op.Key)
			}
		}
	}
}
