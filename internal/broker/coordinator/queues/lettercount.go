package queues

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

const (
	// recountWait is how long a description waits for the first recount after the queue was loaded.
	recountWait = time.Second
	// recountPauseFactor is how many times longer than a recount the pause before the next one lasts.
	recountPauseFactor = 20
)

// letterCounter keeps rq.State.Dead exact. The count is stored with the state and the letters are not, so the two can differ after a
// crash, a restore or a write with an unknown outcome. The first shard then counts the letters' keys in the background.
type letterCounter struct {
	q      *instance
	shards *shardSet
	// settling is the redriver's lock. Holding it keeps dead letters from being deleted.
	settling requestLock

	// The fields below are guarded by q.mu.
	task backgroundTask
	// exact is false if the count may be wrong. attempted is true once a recount has ended.
	exact, attempted bool
	// last is when the last recount ended, and took is its duration.
	last time.Time
	took time.Duration
}

// invalidate requests a recount.
func (lc *letterCounter) invalidate() {
	lc.q.mu.Lock()
	defer lc.q.mu.Unlock()
	lc.exact = false
}

// maintain starts a recount if one is due. The caller must hold q.mu.
func (lc *letterCounter) maintain() {
	q, since := lc.q, time.Since(lc.last)
	// After a reset, a record can be dead-lettered again. It is then counted again, although its letter replaces the earlier one.
	periodic := q.state.Generation != 0 && since > storeMaintenanceInterval
	if q.state.Number > 0 || lc.exact && !periodic || since < recountPauseFactor*lc.took {
		return
	}
	if q.state.Dead == 0 && !q.letters.isKnown() {
		return // most likely no queue on this node has ever had a dead letter
	}
	lc.task.start(q, "failed to count dead letters", lc.recount)
}

// awaitFirst waits briefly for the first recount since the queue was loaded.
func (lc *letterCounter) awaitFirst(ctx context.Context) {
	q := lc.q
	q.mu.Lock()
	defer q.mu.Unlock()
	for until := time.Now().Add(recountWait); lc.task.running && !lc.attempted && time.Now().Before(until); {
		if q.awaitChange(ctx, time.Until(until)) != nil {
			return
		}
	}
}

// recount sets the count from a scan. If another shard writes dead letters meanwhile, it leaves that to a later attempt.
func (lc *letterCounter) recount(ctx context.Context) error {
	q := lc.q
	if err := lc.settling.lock(ctx); err != nil {
		return err
	}
	defer lc.settling.unlock()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.BeginRecount()
	defer q.state.AbortRecount()
	began := time.Now()
	var before, after uint64
	var err error
	q.unlocked(func() {
		if before, err = lc.countElsewhere(ctx); err == nil {
			err = lc.scan(ctx)
		}
		if err == nil {
			after, err = lc.countElsewhere(ctx)
		}
	})
	lc.attempted, lc.exact = true, err == nil && before == after
	if err == nil {
		lc.last, lc.took = time.Now(), time.Since(began)
	}
	if lc.exact && q.state.FinishRecount(after) {
		q.own.MarkUnsaved()
	}
	return err
}

// scan passes all stored dead letters to the state's recount.
func (lc *letterCounter) scan(ctx context.Context) error {
	q := lc.q
	if err := q.letters.stopLateWrites(ctx); err != nil {
		return err
	}
	for after := []byte(nil); ; {
		limited, cancel := context.WithTimeout(ctx, coord.Timeout)
		page, err := q.letters.scanKeys(limited, letterPrefix(q.key), after)
		if cancel(); err != nil {
			return err
		}
		q.mu.Lock()
		for i := range page.Items {
			q.state.CountLetter(placeOf(page.Items[i].Key))
		}
		err = q.own.Err()
		q.mu.Unlock()
		if after = page.Next; after == nil || err != nil {
			return err
		}
	}
}

// countElsewhere waits briefly for the other shards to write their pending dead letters, and returns the sum of their counts.
func (lc *letterCounter) countElsewhere(ctx context.Context) (sum uint64, err error) {
	others, err := lc.shards.callOthers(ctx, lc.q.partRequest(peerpb.QueuePartRequest_KIND_COUNT_DEAD))
	for _, other := range others {
		sum += other.GetDead()
	}
	return sum, err
}
