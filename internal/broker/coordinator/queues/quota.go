package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Dead letters and stored delayed records are copies that count towards the storage quota of their topic. If a
// copy does not fit, the queue keeps tracking the record in memory until there is space. A delayed record that
// becomes due while it waits no longer needs a copy and is delivered from the log.

// reserveFunc reserves storage quota for one batch of dead letters or delayed records that is about to be
// written.
type reserveFunc func(writes ...[]kv.Change) error

// reserveFor returns the function with which a background job reserves storage quota for dead letters or
// delayed records. The job may exceed the quota by a bounded amount if waiting for space would block other
// records. That is so if the queue has its maximum number of unacknowledged records, and for dead letters of an
// ordered queue, which block the later records of their keys.
func (q *queue) reserveFor(e *moveJob) reserveFunc {
	return func(writes ...[]kv.Change) error {
		size := 0
		for _, c := range slices.Concat(writes...) {
			size += len(c.Key) + len(c.Value)
		}
		q.mu.Lock()
		blocks := q.state.FreeSlots() == 0 || q.state.Ordered && e == &q.deadLetterJob
		q.mu.Unlock()
		return q.env.Quotas.ReserveStorage(q.env.Ctx, q.topic, size, blocks)
	}
}

// retryHeld checks in the background whether the records that the job e held back for lack of storage quota can
// be moved or delivered now. The caller must hold q.mu.
func (q *queue) retryHeld(e *moveJob) {
	if len(e.held) == 0 || e.retrying {
		return
	}
	e.retrying = true
	q.env.Go(func() {
		if err := q.unparkDue(e); err != nil && q.env.Ctx.Err() == nil {
			q.env.Log.Warn("failed to release delayed records", "topic", q.topic, "queue", q.name, "err", err)
		}
		err := q.reserveFor(e)()
		q.mu.Lock()
		defer q.mu.Unlock()
		if e.retrying = false; err == nil {
			held := e.held
			e.held = nil
			q.submitMove(e, held)
		}
	})
}

// unparkDue makes delayed records claimable once they are due, if the job e could not copy them to the schedule
// for lack of storage quota. An earlier coordinator may have copied them without saving its state, so any
// copies are deleted first. Otherwise the records would be delivered again after their ack.
func (q *queue) unparkDue(e *moveJob) error {
	var due []keyindex.Place
	var keys [][]byte
	q.mu.Lock()
	now := q.b.Now()
	for _, p := range e.held {
		if at := q.state.ParksUntil(p); at > 0 && at <= now {
			due, keys = append(due, p), append(keys, q.dueKey(at, p))
			q.overflowed[p] = true
		}
	}
	q.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	if err := q.own.ConfirmOwnership(q.env.Ctx); err != nil {
		return err
	}
	if err := q.deleteScheduled(q.env.Ctx, keys); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range due {
		q.state.Unpark(q.now(), p)
	}
	e.held = slices.DeleteFunc(e.held, func(p keyindex.Place) bool { return q.state.ParksUntil(p) == 0 })
	q.own.MarkUnsaved()
	q.Notify()
	return nil
}

// finishHeldLetters finishes dead-lettering the records with the given IDs that are waiting for storage quota
// although an earlier coordinator has already stored their dead letters. This needs no extra space, and without
// it those dead letters could not be discarded.
func (q *queue) finishHeldLetters(ctx context.Context, ids []string) error {
	e := &q.deadLetterJob
	for _, id := range ids {
		key, ok := q.letterKey(id)
		if !ok {
			continue
		}
		p := placeOf(key)
		q.mu.Lock()
		held := slices.Contains(e.held, p)
		q.mu.Unlock()
		if !held {
			continue
		}
		dead, err := q.b.StateStore(ctx, deadTopic)
		if err != nil {
			return err
		}
		if v, err := dead.Get(ctx, key); err != nil {
			return err
		} else if v.Found {
			q.finishHeldLetter(p)
		}
	}
	return nil
}

// finishHeldLetter rewrites the existing dead letter of a record that is waiting for storage quota, without
// charging the quota. If that fails, the record keeps waiting.
func (q *queue) finishHeldLetter(p keyindex.Place) {
	e := &q.deadLetterJob
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(e.held, p)
	if i < 0 {
		return
	}
	e.held = slices.Delete(e.held, i, i+1)
	q.mu.Unlock()
	_, err := q.writeDeadLetters([]keyindex.Place{p}, func(...[]kv.Change) error { return nil })
	q.mu.Lock()
	if err != nil {
		e.held = append(e.held, p)
	}
	q.Notify()
}

// describeHeld reports the records that cannot be dead-lettered or copied to the schedule because a storage
// quota, the disk or the key memory is exhausted. It checks the quota itself, because the background jobs have not tried to move anything
// yet if the queue was just loaded.
func (q *queue) describeHeld(out *quirev1.DescribeQueueResponse) {
	q.mu.Lock()
	dying, parking := q.state.Moving()
	noSpace := []error{q.deadLetterJob.noSpace, q.scheduleJob.noSpace}
	q.mu.Unlock()
	for i, e := range []*moveJob{&q.deadLetterJob, &q.scheduleJob} {
		if n := []int{dying, parking}[i]; n > 0 {
			if err := cmp.Or(q.reserveFor(e)(), noSpace[i]); err != nil {
				out.OverQuota, out.QuotaError = out.OverQuota+uint64(n), coord.MessageOf(err)
			}
		}
	}
}
