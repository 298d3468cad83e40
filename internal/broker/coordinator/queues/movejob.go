package queues

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// moveJob is a background job that moves a queue's records, in batches, to the store of dead letters or the
// store of delayed records (the schedule). Its fields are guarded by queue.mu.
type moveJob struct {
	// failureMessage is logged when a batch fails.
	failureMessage string
	// moveBatch moves the first records of the given list and returns how many it moved.
	moveBatch func([]keyindex.Place, reserveFunc) (int, error)
	waiting   []keyindex.Place
	running   bool
	// postponed holds records that are too large for one stored entry. They wait until all nodes support
	// storing the value separately; see encodeStored.
	postponed []keyindex.Place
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

// Limits of one batch of records that is moved to the store of dead letters or of delayed records.
const (
	maxMoveRecords = 100
	maxMoveBytes   = 1 << 20
	// moveWaitTimeout is how long a request waits for pending dead letters to be written.
	moveWaitTimeout = 2 * time.Second
)

// submitMove adds records to the job e and starts the job if necessary. The job saves the queue's state before
// it moves them, because otherwise the next coordinator could deliver a record that has also been moved. The
// caller must hold q.mu.
func (q *queue) submitMove(e *moveJob, places []keyindex.Place) {
	if len(e.postponed) > 0 && q.b.Level().Has(feature.LargeCopies) {
		places, e.postponed = append(places, e.postponed...), nil
	}
	e.submitted += uint64(len(places))
	if e.waiting = append(e.waiting, places...); len(e.waiting) == 0 || e.running {
		return
	}
	e.running = true
	q.env.Go(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		for len(e.waiting) > 0 && q.own.Err() == nil {
			places := e.waiting
			e.waiting = nil
			noted := q.own.Save()
			q.mu.Unlock()
			err := q.own.AwaitSave(q.env.Ctx, noted)
			if err == nil {
				places = q.moveAll(e, places)
			}
			q.mu.Lock()
			if err != nil {
				return // the next coordinator takes over
			}
			e.waiting = append(e.waiting, places...)
			// Save the queue's state, which no longer lists the moved records. If one of them is acknowledged
			// later, the response waits for a later save, so the next coordinator cannot deliver that record
			// again from the log.
			_ = q.own.Save()
		}
		e.running = false
		q.refillLagging()
		q.readAhead()
	})
}

// store writes a batch of dead letters or delayed records. Once all nodes support it, the write is fenced, so
// that it cannot bring back an acknowledged record if it is applied late.
func (q *queue) store(l *statestore.Store, changes []kv.Change) error {
	if !q.b.Level().Has(feature.FencedCopies) {
		return l.Write(changes...)
	}
	return l.WriteFenced(q.env.Ctx, q.own.ConfirmOwnership, changes...)
}

// awaitMove waits until the job e has handled the records submitted so far. It gives up without an error after
// moveWaitTimeout.
func (q *queue) awaitMove(ctx context.Context, e *moveJob) error {
	ctx, cancel := context.WithTimeout(ctx, moveWaitTimeout)
	defer cancel()
	q.mu.Lock()
	defer q.mu.Unlock()
	for asked := e.submitted; e.done < asked && q.own.Err() == nil; {
		changed := q.changed
		q.mu.Unlock()
		err := q.env.Await(ctx, changed, moveWaitTimeout)
		q.mu.Lock()
		if ctx.Err() != nil {
			return nil
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// maxMoveBackoff is the longest pause between retries of a failing moveJob.
const maxMoveBackoff = 30 * time.Second

// moveAll moves the given records to the store of dead letters or of delayed records, retrying with backoff. It
// stops if this broker loses the queue, so that it cannot bring back records that were acknowledged at the next
// coordinator. If a batch fails while other records are waiting, it returns the unmoved records so that the
// others can go first.
func (q *queue) moveAll(e *moveJob, places []keyindex.Place) (left []keyindex.Place) {
	for pause := time.Second; len(places) > 0; {
		n, err := 0, q.own.ConfirmOwnership(q.env.Ctx)
		if err == nil {
			n, err = e.moveBatch(places[:min(len(places), maxMoveRecords)], q.reserveFor(e))
		}
		q.mu.Lock()
		switch e.noSpace = nil; status.CodeOf(err) {
		case status.Quota:
			e.held, n, err = append(e.held, places...), len(places), nil
		case status.DiskFull, status.LimitReached:
			e.noSpace = err
		}
		places = places[n:]
		e.done += uint64(n)
		over := q.own.Err() != nil || q.state.Deleting
		q.Notify() // blocked records may have become ready
		q.mu.Unlock()
		if over || q.env.Ctx.Err() != nil {
			return nil
		}
		if n > 0 {
			pause = time.Second
		}
		if err != nil {
			q.env.Log.Warn(e.failureMessage, "topic", q.topic, "queue", q.name, "records", len(places), "err", err)
			_ = q.env.Await(q.env.Ctx, nil, pause)
			pause = min(2*pause, maxMoveBackoff)
		}
		if err != nil && n == 0 { // the first record may be the cause, so move it to the end
			places = append(slices.Clone(places[1:]), places[0])
			q.mu.Lock()
			others := len(e.waiting) > 0
			q.mu.Unlock()
			if others {
				return places
			}
		}
	}
	return nil
}
