package queues

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Limits of one batch of records that is moved to the store of dead letters or of delayed records.
const (
	maxMoveRecords = 100
	maxMoveBytes   = 1 << 20
	// maxMoveBackoff is the longest pause between retries of a failing batch.
	maxMoveBackoff = 30 * time.Second
	// moveWaitTimeout is how long a request waits for pending dead letters to be written.
	moveWaitTimeout = 2 * time.Second
)

// moveJob is a background job that moves a queue's records, in batches, to the store of dead letters or to the schedule.
type moveJob struct {
	q       *instance
	outages *outages
	// failureMessage is logged when a batch fails.
	failureMessage string
	// moveBatch moves the first records of the given list and returns how many it moved.
	moveBatch func([]keyindex.Place, reserveFunc) (int, error)
	// reviewHeld, if set, is called before the held records are tried again, and may remove some of them.
	reviewHeld func() error
	// onIdle is called with q.mu held when the job has run out of records.
	onIdle func()
	// blocksKeys is true if, in an ordered queue, a record that waits for the job blocks the later records of its key.
	blocksKeys bool

	// The fields below are guarded by q.mu.
	waiting []keyindex.Place
	running bool
	// held lists the records that cannot be moved because the storage quota is exhausted. retrying is true
	// while a background goroutine checks whether they can proceed.
	held     []keyindex.Place
	retrying bool
	// noSpace is the error of the last batch, if a full disk or full key memory rejected it.
	noSpace error
	// submitted counts the records given to the job. done counts the records that it has either moved or set
	// aside because they cannot be stored yet.
	submitted, done uint64
}

// submit adds records to the job and starts it if necessary. The caller must hold q.mu.
func (j *moveJob) submit(places []keyindex.Place) {
	j.submitted += uint64(len(places))
	if j.waiting = append(j.waiting, places...); len(j.waiting) > 0 && !j.running {
		j.running = true
		j.q.env.Go(j.run)
	}
}

// run moves records until none is waiting. It saves the queue's state first, because otherwise the next coordinator could
// deliver a record that has also been moved.
func (j *moveJob) run() {
	q := j.q
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(j.waiting) > 0 && q.own.Err() == nil {
		places, noted := j.waiting, q.own.Save()
		j.waiting = nil
		var err error
		q.unlocked(func() {
			if err = q.own.AwaitSave(q.env.Ctx, noted); err == nil {
				places = j.moveAll(places)
			}
		})
		if err != nil {
			return // the next coordinator takes over
		}
		j.waiting = append(j.waiting, places...)
		// Save the queue's state, which no longer lists the moved records. If one of them is acknowledged
		// later, the response waits for a later save, so the next coordinator cannot deliver that record
		// again from the log.
		_ = q.own.Save()
	}
	j.running = false
	j.onIdle()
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

// moveAll moves the given records to the store of dead letters or of delayed records, retrying with backoff. It
// stops if this broker loses the queue, so that it cannot bring back records that were acknowledged at the next
// coordinator. If a batch fails while other records are waiting, it returns the unmoved records so that the
// others can go first.
func (j *moveJob) moveAll(places []keyindex.Place) (left []keyindex.Place) {
	q := j.q
	for pause := time.Second; len(places) > 0; {
		n, err := 0, q.own.ConfirmOwnership(q.env.Ctx)
		if err == nil {
			n, err = j.moveBatch(places[:min(len(places), maxMoveRecords)], j.reserve)
		}
		q.mu.Lock()
		switch j.noSpace = nil; status.CodeOf(err) {
		case status.Quota:
			j.held, n, err = append(j.held, places...), len(places), nil
		case status.DiskFull, status.LimitReached:
			j.noSpace = err
		}
		if isUnreadable(err) {
			places, err = j.postponeUnreadable(places, err), nil
		}
		places = places[n:]
		j.done += uint64(n)
		over := q.own.Err() != nil || q.state.Deleting
		q.notify() // blocked records may have become ready
		q.mu.Unlock()
		if over || q.env.Ctx.Err() != nil {
			return nil
		}
		if n > 0 {
			pause = time.Second
		}
		if err != nil {
			q.env.Log.Warn(j.failureMessage, "topic", q.topic, "queue", q.name, "records", len(places), "err", err)
			_ = q.env.Await(q.env.Ctx, nil, pause)
			pause = min(2*pause, maxMoveBackoff)
		}
		if err != nil && n == 0 { // the first record may be the cause, so move it to the end
			places = append(slices.Clone(places[1:]), places[0])
			q.mu.Lock()
			others := len(j.waiting) > 0
			q.mu.Unlock()
			if others {
				return places
			}
		}
	}
	return nil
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
