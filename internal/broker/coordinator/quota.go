package coordinator

import (
	"context"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Dead letters and scheduled records are copies that count towards the storage quota of their topic. A record whose
// copy does not fit is held: it stays open in its queue until there is space. A held delayed record that becomes
// due no longer needs a copy and is delivered from the log.

// Quotas enforces storage quotas on the data that a coordinator stores for a topic.
type Quotas interface {
	// ReserveStorage charges bytes to the topic's owners, or returns status.Quota if their storage is used up. With
	// overdraft, they may exceed the quota by a bounded amount.
	ReserveStorage(ctx context.Context, topic string, bytes int, overdraft bool) error
}

// SetQuotas makes the coordinator enforce storage quotas.
func (c *Coordinator) SetQuotas(q Quotas) { c.quotas.Store(&q) }

func (c *Coordinator) reserveStorage(ctx context.Context, topic string, bytes int, overdraft bool) error {
	if q := c.quotas.Load(); q != nil {
		return (*q).ReserveStorage(ctx, topic, bytes, overdraft)
	}
	return nil
}

// reserveFunc reserves storage for the writes of one batch of a moveJob.
type reserveFunc func(writes ...[]kv.Change) error

// reserveFor returns the reserveFunc of e. It uses the overdraft if holding the records would block others, because
// the window is full or a dying record precedes the rest of its key.
func (q *queue) reserveFor(e *moveJob) reserveFunc {
	return func(writes ...[]kv.Change) error {
		size := 0
		for _, c := range slices.Concat(writes...) {
			size += len(c.Key) + len(c.Value)
		}
		q.mu.Lock()
		blocks := q.state.FreeSlots() == 0 || q.state.Ordered && e == &q.deadLetterJob
		q.mu.Unlock()
		return q.c.reserveStorage(q.c.ctx, q.topic, size, blocks)
	}
}

// retryHeld checks in the background whether e's held records can be moved or delivered now. The caller must hold
// q.mu.
func (q *queue) retryHeld(e *moveJob) {
	if len(e.held) == 0 || e.retrying {
		return
	}
	e.retrying = true
	q.c.tasks.Go(func() {
		if err := q.unparkDue(e); err != nil && q.c.ctx.Err() == nil {
			q.c.log.Warn("failed to release delayed records", "topic", q.topic, "queue", q.name, "err", err)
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

// unparkDue makes e's held delayed records claimable once they are due. An earlier coordinator may have copied them
// without saving its state, so any copies are deleted first. Otherwise they would be delivered again after their ack.
func (q *queue) unparkDue(e *moveJob) error {
	var due []keyindex.Place
	var keys [][]byte
	q.mu.Lock()
	now := q.c.b.Now()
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
	if err := q.confirmOwnership(q.c.ctx); err != nil {
		return err
	}
	if err := q.deleteScheduled(q.c.ctx, keys); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, p := range due {
		q.state.Unpark(q.now(), p)
	}
	e.held = slices.DeleteFunc(e.held, func(p keyindex.Place) bool { return q.state.ParksUntil(p) == 0 })
	q.unsaved = true
	q.notify()
	return nil
}

// finishHeldLetters completes the move of those held records among ids whose dead letters an earlier coordinator has
// already stored. That needs no space, and the letters could not be discarded otherwise.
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
		dead, err := q.c.b.StateStore(ctx, deadTopic)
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

// finishHeldLetter rewrites the dead letter of a held record without reserving storage. If that fails, the record
// stays held.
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
	q.notify()
}

// describeHeld reports the records that a storage quota keeps from being moved. It asks the quota instead of the jobs,
// which have not tried yet if the queue was just loaded.
func (q *queue) describeHeld(out *quirev1.DescribeQueueResponse) {
	q.mu.Lock()
	dying, parking := q.state.Moving()
	q.mu.Unlock()
	for i, e := range []*moveJob{&q.deadLetterJob, &q.scheduleJob} {
		if n := []int{dying, parking}[i]; n > 0 {
			if err := q.reserveFor(e)(); err != nil {
				out.OverQuota, out.QuotaError = out.OverQuota+uint64(n), messageOf(err)
			}
		}
	}
}

func messageOf(err error) string {
	if coded, ok := errors.AsType[*status.Error](err); ok {
		return coded.Message
	}
	return err.Error()
}
