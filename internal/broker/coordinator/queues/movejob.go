package queues

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Limits of one batch of records that is moved to the store of dead letters.
const (
	maxMoveRecords = 100
	maxMoveBytes   = 1 << 20
	// moveWaitTimeout is how long a request waits for pending dead letters to be written.
	moveWaitTimeout = 2 * time.Second
)

// moveJob is a background job that moves a queue's records, in batches, to the store of dead letters.
type moveJob struct {
	q       *instance
	outages *outages
	// moveBatch moves the first records of the given list and returns how many it moved.
	moveBatch func([]keyindex.Place, reserveFunc) (int, error)
	// onIdle is called with q.mu held when the job has run out of records.
	onIdle func()

	// The fields below are guarded by q.mu.
	waiting []keyindex.Place
	task    backgroundTask
	// held lists the records that cannot be moved because the storage quota is exhausted. retrying checks
	// whether they can proceed.
	held     []keyindex.Place
	retrying backgroundTask
	// noSpace is the error of the last batch, if a full disk or full key memory rejected it.
	noSpace error
	// submitted counts the records given to the job. done counts the records that it has either moved or set
	// aside because they cannot be stored yet.
	submitted, done uint64
}

// submit adds records to the job, and starts it if any are waiting. The caller must hold q.mu.
func (j *moveJob) submit(places []keyindex.Place) {
	j.submitted += uint64(len(places))
	if j.waiting = append(j.waiting, places...); j.needed() {
		j.task.startWhile(j.q, "dead letters are not written yet", j.needed, j.run)
	}
}

func (j *moveJob) needed() bool { return len(j.waiting) > 0 && !j.q.state.Deleting }

// run moves the waiting records until a batch fails. It saves the queue's state first, because otherwise the next coordinator
// could deliver a record that has also been moved.
func (j *moveJob) run(ctx context.Context) (err error) {
	q := j.q
	q.mu.Lock()
	defer q.mu.Unlock()
	places, saved := j.waiting, q.own.Save()
	j.waiting = nil
	q.unlocked(func() { err = q.own.AwaitSave(ctx, saved) })
	before := len(places)
	for err == nil && len(places) > 0 && !q.state.Deleting {
		places, err = j.moveSome(ctx, places)
	}
	j.waiting = append(j.waiting, places...) // the records that have arrived meanwhile go first
	if len(places) == before {
		return err
	}
	// If a moved record is redriven and acknowledged, the response waits for a later save than this one, so the next
	// coordinator cannot write its letter again.
	_ = q.own.Save()
	if len(j.waiting) == 0 {
		j.onIdle()
	}
	return nil // after progress, a failed batch is tried again at once
}

// await waits until the job has handled the records submitted so far. It gives up without an error after
// moveWaitTimeout.
func (j *moveJob) await(ctx context.Context) error {
	q := j.q
	ctx, cancel := context.WithTimeout(ctx, moveWaitTimeout)
	defer cancel()
	q.mu.Lock()
	defer q.mu.Unlock()
	for asked := j.submitted; j.done < asked && q.own.Err() == nil; {
		err := q.awaitChange(ctx, moveWaitTimeout)
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// moveSome moves one batch of the records, and returns the rest. It confirms the ownership first, so that it cannot bring back
// records that were acknowledged at the next coordinator. The caller must hold q.mu, which is released meanwhile.
func (j *moveJob) moveSome(ctx context.Context, places []keyindex.Place) (rest []keyindex.Place, err error) {
	q, n := j.q, 0
	q.unlocked(func() {
		if err = q.own.ConfirmOwnership(ctx); err == nil {
			n, err = j.moveBatch(places[:min(len(places), maxMoveRecords)], j.reserve)
		}
	})
	defer q.notify() // blocked records may have become ready
	switch j.noSpace = nil; {
	case status.CodeOf(err) == status.Quota:
		j.held, n = append(j.held, places...), len(places)
	case isUnreadable(err):
		return j.postponeUnreadable(places, err), nil
	case err != nil:
		if lacksSpace(err) {
			j.noSpace = err
		}
		return append(slices.Clone(places[1:]), places[0]), err // the first record may be the cause
	}
	j.done += uint64(n)
	return places[n:], nil
}

// postponeUnreadable sets aside the first record, whose read has failed with cause, and any others that are known to be
// unreadable. They are submitted again later. It returns the rest. The caller must hold q.mu.
func (j *moveJob) postponeUnreadable(places []keyindex.Place, cause error) (rest []keyindex.Place) {
	for _, p := range places {
		if j.outages.postpone(p, cause, func(p keyindex.Place) { j.submit([]keyindex.Place{p}) }) {
			j.done++
		} else {
			rest = append(rest, p)
		}
		cause = nil
	}
	return rest
}
