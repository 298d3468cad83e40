package coordinator

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/ledger"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// errand takes records of a queue to one of the broker's own caches: dead letters, or the schedule. It
// goes on in the background, with a few at a time. The queue's lock is that of its fields.
type errand struct {
	// what it does, for the log.
	what string
	// few takes the first ones of some records there, and says how many.
	few     func([]keytable.Place) (int, error)
	waiting []keytable.Place
	running bool
	// later are those that have to wait until all nodes can read them, see pack.
	later []keytable.Place
	// asked and done count the records that it was given, and those that it has taken there or put off.
	asked, done uint64
}

// The bounds of what an errand has in hand at a time.
const (
	errandRecords = 100
	errandBytes   = 1 << 20
	// errandLimit is how long somebody waits for it who could do without.
	errandLimit = 2 * time.Second
)

// run has an errand take more records. Before, it is made durable what has become of them: otherwise
// the next one to coordinate could hand them out as well. The caller has the lock.
func (q *queue) run(e *errand, places []keytable.Place) {
	if len(e.later) > 0 && q.c.b.Level() >= 2 {
		places, e.later = append(places, e.later...), nil
	}
	e.asked += uint64(len(places))
	if e.waiting = append(e.waiting, places...); len(e.waiting) == 0 || e.running {
		return
	}
	e.running = true
	q.c.tasks.Go(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		for len(e.waiting) > 0 && q.ended == nil {
			places := e.waiting
			e.waiting = nil
			noted := q.save()
			q.mu.Unlock()
			err := q.saved(q.c.ctx, noted)
			if err == nil {
				places = q.untilDone(e, places)
			}
			q.mu.Lock()
			if err != nil {
				return // somebody else does it
			}
			e.waiting = append(e.waiting, places...)
			// An ack of what fires waits for a later write, so that the log does not give it again.
			_ = q.save()
		}
		e.running = false
		q.feed()
		q.readAhead()
	})
}

// store writes dead letters or entries of the schedule. Once all nodes support it, the write is fenced, so that it
// cannot revive a settled record if it is applied late.
func (q *queue) store(l *ledger.Ledger, changes []keys.Change) error {
	if q.c.b.Level() < ledger.FencedLevel {
		return l.Write(changes...)
	}
	return l.WriteFenced(q.c.ctx, q.sure, changes...)
}

// reached returns when an errand has done what it was given before, or after errandLimit.
func (q *queue) reached(ctx context.Context, e *errand) error {
	ctx, cancel := context.WithTimeout(ctx, errandLimit)
	defer cancel()
	q.mu.Lock()
	defer q.mu.Unlock()
	for asked := e.asked; e.done < asked && q.ended == nil; {
		changed := q.changed
		q.mu.Unlock()
		err := q.c.await(ctx, changed, errandLimit)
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

// longestPause is that of an errand which fails again and again.
const longestPause = 30 * time.Second

// untilDone goes on until all is done, or the queue is somebody else's: what the next one to coordinate
// has settled must not come back. If some cannot be done it gives them back as soon as others wait.
func (q *queue) untilDone(e *errand, places []keytable.Place) (left []keytable.Place) {
	for pause := time.Second; len(places) > 0; {
		n, err := 0, q.sure(q.c.ctx)
		if err == nil {
			n, err = e.few(places[:min(len(places), errandRecords)])
		}
		places = places[n:]
		q.mu.Lock()
		e.done += uint64(n)
		over := q.ended != nil || q.state.Deleting
		q.tell() // others may be claimed now
		q.mu.Unlock()
		if over || q.c.ctx.Err() != nil {
			return nil
		}
		if n > 0 {
			pause = time.Second
		}
		if err != nil {
			q.c.log.Warn(e.what, "topic", q.topic, "queue", q.name, "records", len(places), "err", err)
			_ = q.c.await(q.c.ctx, nil, pause)
			pause = min(2*pause, longestPause)
		}
		if err != nil && n == 0 { // maybe only the first one cannot be done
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
