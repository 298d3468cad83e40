package queues

import (
	"cmp"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Dead letters and stored delayed records are copies that count towards the storage quota of their topic. If a
// copy does not fit, the queue keeps tracking the record in memory until there is space. A delayed record that
// becomes due while it waits no longer needs a copy and is delivered from the log.

// reserveFunc reserves storage quota for one batch of dead letters or delayed records that is about to be
// written.
type reserveFunc func(writes ...[]kv.Change) error

// reserve is the job's reserveFunc. It may exceed the quota by a bounded amount if waiting for space would block other
// records. That is so if the queue has its maximum number of open records, and if the job's records block their keys.
func (j *moveJob) reserve(writes ...[]kv.Change) error {
	q, size := j.q, 0
	for _, c := range slices.Concat(writes...) {
		size += len(c.Key) + len(c.Value)
	}
	q.mu.Lock()
	blocks := q.state.FreeSlots() == 0 || q.state.Ordered && j.blocksKeys
	q.mu.Unlock()
	return q.env.Quotas.ReserveStorage(q.env.Ctx, q.topic, size, blocks)
}

// retryHeld checks in the background whether the records that were held back for lack of storage quota can be moved or
// delivered now. The caller must hold q.mu.
func (j *moveJob) retryHeld() {
	q := j.q
	if len(j.held) == 0 || j.retrying {
		return
	}
	j.retrying = true
	q.env.Go(func() {
		if j.reviewHeld != nil {
			if err := j.reviewHeld(); err != nil && q.env.Ctx.Err() == nil {
				q.env.Log.Warn("failed to release delayed records", "topic", q.topic, "queue", q.name, "err", err)
			}
		}
		err := j.reserve()
		q.mu.Lock()
		defer q.mu.Unlock()
		if j.retrying = false; err == nil {
			held := j.held
			j.held = nil
			j.submit(held)
		}
	})
}

// holds reports whether the record at p is waiting for storage quota.
func (j *moveJob) holds(p keyindex.Place) bool {
	j.q.mu.Lock()
	defer j.q.mu.Unlock()
	return slices.Contains(j.held, p)
}

// moveWithoutQuota moves a held record whose copy exists already, and so needs no space. If that fails, the record keeps
// waiting.
func (j *moveJob) moveWithoutQuota(p keyindex.Place) {
	q := j.q
	q.mu.Lock()
	defer q.mu.Unlock()
	i := slices.Index(j.held, p)
	if i < 0 {
		return
	}
	j.held = slices.Delete(j.held, i, i+1)
	var err error
	q.unlocked(func() { _, err = j.moveBatch([]keyindex.Place{p}, func(...[]kv.Change) error { return nil }) })
	if err != nil {
		j.held = append(j.held, p)
	}
	q.notify()
}

// checkSpace returns an error if a storage quota, the disk or the key memory keeps the job from moving records. It checks
// the quota itself, because the job has not tried to move anything yet if the queue was just loaded.
func (j *moveJob) checkSpace() error {
	j.q.mu.Lock()
	noSpace := j.noSpace
	j.q.mu.Unlock()
	return cmp.Or(j.reserve(), noSpace)
}
