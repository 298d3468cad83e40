package coordinator

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/reading/keytable"
	rq "github.com/quirelog/quire/internal/reading/queue"
	"github.com/quirelog/quire/internal/wire/quirev1"
)

// Records that are not to be handed out for long are copied into a schedule, so that they hold
// neither a place in the queue's window nor their log (Q5). Its keys are that of the queue with
// the length of that in front, the time, and where the record stood: so a scan finds what is due.

const (
	scheduleTopic = "_quire.delayed"
	// soon is how long a record may wait in the queue itself, as long as few do.
	soon    = 10 * time.Second
	fewSoon = 1000
	// fireAgain is after how long a look at the schedule is repeated that has failed.
	fireAgain = 100 * time.Millisecond
)

func (q *queue) dueKey(at ident.Timestamp, p keytable.Place) []byte {
	b := binary.BigEndian.AppendUint64(queuePrefix(q.key), uint64(at))
	b = binary.BigEndian.AppendUint64(b, uint64(p.Range))
	return binary.BigEndian.AppendUint64(b, uint64(p.Offset))
}

func placeOf(key []byte) keytable.Place {
	at := key[len(key)-placeSize:]
	return keytable.Place{Range: ident.RangeID(binary.BigEndian.Uint64(at)), Offset: ident.Offset(binary.BigEndian.Uint64(at[8:]))}
}

// delay says when a record that was read may be handed out. The caller has the lock.
func (q *queue) delay(t *rq.Taken, notBefore, now ident.Timestamp) {
	wait := notBefore.Sub(now)
	switch {
	case wait <= 0:
	case wait <= soon && q.state.Delayed() < fewSoon && !q.state.Ordered: // there it would hold up its key
		t.Delay = wait
	default:
		t.Due = notBefore
	}
}

// park copies records into the schedule that are to be there. The caller has the lock.
func (q *queue) park() {
	q.run(&q.parking, q.state.Parking())
}

// copy writes the first ones of some records into the schedule. To do that twice does no harm.
func (q *queue) copy(places []keytable.Place) (int, error) {
	schedule, err := q.c.b.Ledger(q.c.ctx, scheduleTopic)
	if err != nil {
		return 0, err
	}
	records, due := make([]*quirev1.QueueRecord, len(places)), make([]ident.Timestamp, len(places))
	q.mu.Lock()
	for i, p := range places {
		records[i], due[i] = q.stock.take(p), q.state.ParksUntil(p)
	}
	q.mu.Unlock()
	if records, err = q.complete(q.c.ctx, places, records, errandBytes); err != nil {
		return 0, err
	}
	places = places[:len(records)]
	var values, changes []keys.Change
	var later []keytable.Place
	for i, r := range records {
		if r == nil {
			continue
		}
		r.Attempt = q.state.Mark()
		ok, err := q.pack(q.dueKey(due[i], places[i]), r, r, &values, &changes)
		if err != nil {
			return 0, err
		}
		if !ok {
			later = append(later, places[i])
		}
	}
	if err := schedule.Write(values...); err != nil {
		return 0, err
	}
	if err := q.store(schedule, changes); err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.parking.later = append(q.parking.later, later...)
	for i, p := range places {
		switch {
		case records[i] == nil:
			q.miss(p)
		case slices.Contains(later, p):
		default:
			q.state.Parked(p)
			q.dueAt(due[i])
		}
	}
	return len(places), nil
}

// dueAt has the schedule looked at when a time has come. The caller has the lock.
func (q *queue) dueAt(at ident.Timestamp) {
	if q.nextDue == 0 || at < q.nextDue {
		q.nextDue = at
	}
}

// room is how many records of the schedule may be taken in, beside those that are being read. The caller
// has the lock.
func (q *queue) room() int { return max(q.state.Room()-q.reader.reserved, 0) }

// fire takes in what is due, if anything is. Since that goes through what consumers have, it waits
// until there is room for many, or nothing else. The caller has the lock.
func (q *queue) fire() {
	few := q.room() == 0 || q.room() < mostAhead && q.state.Ready() > 0
	if q.firing || few || q.nextDue == 0 || q.nextDue > q.c.b.Now() || time.Now().Before(q.fireAfter) {
		return
	}
	from := q.nextDue
	q.firing, q.nextDue = true, 0
	q.c.tasks.Go(func() {
		err := q.fireNow(from)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.firing = false
		maps.DeleteFunc(q.leaving, func(_ keytable.Place, due ident.Timestamp) bool { return due == 0 })
		if err != nil && q.c.ctx.Err() == nil {
			q.c.log.Warn("the schedule cannot be read", "topic", q.topic, "queue", q.name, "err", err)
			q.dueAt(from)
			q.fireAfter = time.Now().Add(fireAgain)
		}
		q.tell()
	})
}

// fireNow goes through the schedule from a time on, up to what is not due yet. All that was due before
// is open, or settled.
func (q *queue) fireNow(from ident.Timestamp) error {
	schedule, err := q.c.b.Ledger(q.c.ctx, scheduleTopic)
	if err != nil {
		return err
	}
	q.mu.Lock()
	known := q.state.Scheduled
	q.mu.Unlock()
	prefix := queuePrefix(q.key)
	list := pages{ledger: schedule, prefix: prefix, after: binary.BigEndian.AppendUint64(slices.Clip(prefix), uint64(from))}
	var seen scan
	for more := true; more && !seen.over; {
		var items []keys.KeyValue
		if items, more, err = list.next(q.c.ctx, 2*mostAhead); err != nil {
			return err
		}
		q.mu.Lock()
		q.takeDue(items, &seen)
		if !more && q.state.Scheduled == known-min(known, seen.fired) {
			q.state.Scheduled = seen.waiting // that was all, and nothing has come meanwhile
		}
		q.state.Scheduled = max(q.state.Scheduled, seen.waiting)
		q.mu.Unlock()
	}
	return nil
}

// scan is what a look at the schedule has seen of the records of this part.
type scan struct {
	waiting, fired uint64
	// over: it has come to a record that has to wait, of any part.
	over bool
}

// takeDue takes in those records of a page of the schedule that are due, as long as there is room. The caller
// has the lock.
func (q *queue) takeDue(items []keys.KeyValue, seen *scan) {
	now, room := q.c.b.Now(), q.room()
	var due []rq.Taken
	for i := range items {
		key := items[i].Key
		t := rq.Taken{Place: placeOf(key), Due: ident.Timestamp(binary.BigEndian.Uint64(key[len(key)-placeSize-8:]))}
		if _, settled := q.leaving[t.Place]; settled || q.state.Has(t.Place) {
			continue
		}
		record := &quirev1.QueueRecord{}
		err := unpack(items[i].Value, record)
		if err != nil {
			record.Key = nil // whoever claims it finds out, and it holds up no others
		}
		own := q.state.Fires(record.Attempt, hashOf(record.Key, t.Place))
		switch {
		case t.Due > now || len(due) == room:
			q.dueAt(t.Due)
			if seen.over = true; own {
				seen.waiting++
			}
		case own:
			t.Key = q.keyHash(record.Key, t.Place)
			if err == nil && !q.stock.full() && !isApart(items[i].Value) { // the rest is read again when it is claimed
				q.stock.own(t.Place, record)
			}
			due = append(due, t)
		}
	}
	q.state.Fire(q.now(), due)
	seen.fired += uint64(len(due))
}

// settled takes records out of the schedule that are settled.
func (q *queue) settled(ctx context.Context, keys [][]byte) error {
	if len(keys) == 0 {
		return nil
	}
	schedule, err := q.c.b.Ledger(ctx, scheduleTopic)
	if err != nil {
		return err
	}
	var values [][]byte
	q.mu.Lock()
	for _, key := range keys {
		if q.apart[placeOf(key)] {
			values = append(values, apartKey(key))
		}
	}
	q.mu.Unlock()
	if len(values) > 0 {
		if err := schedule.Delete(ctx, values...); err != nil {
			return err
		}
	}
	if err := schedule.Delete(ctx, keys...); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		delete(q.apart, placeOf(key))
		if q.firing {
			q.leaving[placeOf(key)] = 0 // until the present look has ended
		} else {
			delete(q.leaving, placeOf(key))
		}
	}
	return nil
}

// flush takes the records out of the schedule whose acks were cut short. The next session would hand them out
// again.
func (q *queue) flush(ctx context.Context) error {
	q.mu.Lock()
	if len(q.leaving) == 0 {
		q.mu.Unlock()
		return nil
	}
	done := q.save()
	q.mu.Unlock()
	if err := q.saved(ctx, done); err != nil {
		return err
	}
	var left [][]byte
	q.mu.Lock()
	for p, due := range q.leaving {
		if due > 0 && !q.state.Has(p) { // an open one waits for its dead letter
			left = append(left, q.dueKey(due, p))
		}
	}
	q.mu.Unlock()
	slices.SortFunc(left, bytes.Compare) // so that a seed gives one run
	return q.settled(ctx, left)
}
