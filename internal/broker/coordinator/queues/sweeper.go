package queues

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/schedule"
)

// sweepDutyCycle limits the time that a queue with very many pages spends listing them to one part in this many.
const sweepDutyCycle = 10

// sweeper deletes the pages that a queue no longer needs: those of taken jobs, of merged runs, of a purged schedule and of
// runs that were never committed. It compares the keys in the store with the state, so there is no list of deletions that a
// crash could lose. A shard sweeps the runs that it has written.
type sweeper struct {
	q    *instance
	runs *runStore

	// The fields below are guarded by q.mu. swept is one more than rq.Schedule.Changes at the last complete sweep.
	swept     uint64
	notBefore time.Time
}

// needed reports whether a sweep may find pages. The caller must hold q.mu.
func (sw *sweeper) needed() bool {
	w := &sw.q.state.Schedule
	return w.Stores != 0 && sw.swept != w.Changes()+1 && !time.Now().Before(sw.notBefore)
}

func (sw *sweeper) sweep(ctx context.Context) error {
	q := sw.q
	q.mu.Lock()
	stores, changes := q.state.Schedule.Stores, q.state.Schedule.Changes()
	q.mu.Unlock()
	complete := true
	var failed error
	for number := range statestore.MaxStores {
		if stores&(1<<number) == 0 {
			continue
		}
		lent, err := sw.sweepStore(ctx, number)
		if complete = complete && !lent && err == nil; err != nil {
			failed = err
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if complete {
		sw.swept = changes + 1
	}
	return failed
}

// sweepStore sweeps one store, and reports whether it has kept pages only for other shards. It removes a former store that is
// empty from the state.
//
// The order of the steps matters. Once late writes are stopped, the listing is complete. Each listed page was written by this
// coordinator or an earlier one, which the save then proves, so no other can commit it. And a page that the state does not need
// before the save is not needed after a crash.
func (sw *sweeper) sweepStore(ctx context.Context, number int) (lent bool, err error) {
	q := sw.q
	store, err := sw.runs.open(ctx, number)
	if err == nil {
		err = store.StopLateWrites(ctx)
	}
	if err != nil {
		return false, err
	}
	pages, err := sw.list(ctx, store)
	if err != nil {
		return false, err
	}
	listed := len(pages)
	if pages, err = sw.unneeded(ctx, pages); err != nil {
		return false, err
	}
	own := len(pages)
	if pages, err = sw.unneededByOtherShards(ctx, pages); err != nil {
		return false, err
	}
	if len(pages) > 0 {
		if err := q.saveAfter(ctx, func() error { return nil }); err != nil {
			return false, err
		}
	}
	for some := range slices.Chunk(pages, statestore.MaxPageKeys) {
		keys := make([][]byte, len(some))
		for i, id := range some {
			keys[i] = id.Append(pagePrefix(q.key))
		}
		if err := store.Delete(ctx, keys...); err != nil {
			return false, err
		}
	}
	if len(pages) == listed && number != q.own.StoreNumber && q.canForgetStores() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.state.Schedule.Stores &^= 1 << number
		q.own.MarkUnsaved()
	}
	return len(pages) < own, nil
}

func (sw *sweeper) list(ctx context.Context, store statestore.Fenced) (pages []schedule.PageID, err error) {
	q, began := sw.q, time.Now()
	prefix := pagePrefix(q.key)
	for after := []byte(nil); ; {
		var keys [][]byte
		if keys, after, err = store.ScanKeys(ctx, append(slices.Clip(prefix), byte(q.part.Number)), after); err != nil {
			return nil, err
		}
		for _, key := range keys {
			if id, ok := schedule.ParsePageID(key[len(prefix):]); ok {
				pages = append(pages, id)
			}
		}
		if after == nil {
			q.mu.Lock()
			defer q.mu.Unlock()
			sw.notBefore = began.Add(sweepDutyCycle * time.Since(began))
			return pages, nil
		}
	}
}

// unneeded returns those of the pages that neither this shard's state nor any work in progress needs.
func (sw *sweeper) unneeded(ctx context.Context, pages []schedule.PageID) ([]schedule.PageID, error) {
	q := sw.q
	if err := sw.runs.reading.lock(ctx); err != nil {
		return nil, err
	}
	q.mu.Lock()
	needed, busy := q.state.Schedule.Needed(), maps.Clone(sw.runs.busy)
	q.mu.Unlock()
	sw.runs.reading.unlock()
	q.svc.pages.drop(sw.runs, needed)
	return slices.DeleteFunc(pages, func(id schedule.PageID) bool { return busy[id.Run] || needed(id) }), nil
}

// unneededByOtherShards is like unneeded for the shards that have inherited the runs of an ordered queue. Their stored states
// are enough, because a shard only ever needs fewer of these pages.
func (sw *sweeper) unneededByOtherShards(ctx context.Context, pages []schedule.PageID) ([]schedule.PageID, error) {
	q := sw.q
	for number := 1; number < q.state.Of && q.state.Number == 0 && len(pages) > 0; number++ {
		q.mu.Lock()
		inherits := q.state.ByKey
		q.mu.Unlock()
		if !inherits {
			break
		}
		stored, err := q.svc.dir.ReadResident(ctx, q.key, number)
		if err != nil {
			return nil, err
		}
		q.mu.Lock()
		stored = q.state.PartState(number, stored)
		q.mu.Unlock()
		if stored == nil {
			return nil, coord.ErrNotCoordinator // the shard has stored its first state in the meantime
		}
		other, err := q.svc.inspectQueue(q.key, stored)
		if err != nil {
			return nil, err
		}
		pages = slices.DeleteFunc(pages, other.Schedule.Needed())
	}
	return pages, nil
}
