package queues

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Dead letters count towards the storage quota of their topic. If one does not fit, its record stays open until there is space.

// reserveFunc reserves storage quota for one batch of dead letters that is about to be written.
type reserveFunc func(writes ...[]kv.Change) error

// reserve is the job's reserveFunc. It may exceed the quota by a bounded amount if waiting for space would block other
// records. That is so if the queue has its maximum number of open records, and in an ordered queue, where they block their keys.
func (j *moveJob) reserve(writes ...[]kv.Change) error {
	q, size := j.q, 0
	for _, c := range slices.Concat(writes...) {
		size += len(c.Key) + len(c.Value)
	}
	q.mu.Lock()
	blocks := q.state.FreeSlots() == 0 || q.state.Ordered
	q.mu.Unlock()
	return q.env.Quotas.ReserveStorage(q.env.Ctx, q.topic, size, blocks)
}

// retryHeld checks in the background whether the records that were held back for lack of storage quota can be moved now.
// The caller must hold q.mu.
func (j *moveJob) retryHeld() {
	if len(j.held) == 0 {
		return
	}
	j.retrying.start(j.q, "failed to check the storage quota", func(context.Context) error {
		if err := j.reserve(); status.CodeOf(err) == status.Quota {
			return nil
		} else if err != nil {
			return err
		}
		j.q.mu.Lock()
		defer j.q.mu.Unlock()
		held := j.held
		j.held = nil
		j.submit(held)
		return nil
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
