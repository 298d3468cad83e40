package queues

import (
	"bytes"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// Records with a long delay are copied to the schedule, an internal cache, so that they neither count towards
// the queue's limit on open records nor hold back the log's retention (Q5). A key consists of schedulePrefix, the
// due time and the record's location, so a scan returns records in the order in which they become due.

const (
	scheduleTopic = statestore.Schedule
	// A record delayed by at most maxInMemoryDelay waits in memory instead of being copied to the store of
	// delayed records, as long as fewer than maxInMemoryDelayed records are delayed.
	maxInMemoryDelay   = 10 * time.Second
	maxInMemoryDelayed = 1000
	// scheduleRetryInterval is the pause after a failed scan of the store of delayed records.
	scheduleRetryInterval = 100 * time.Millisecond
)

// schedulePrefix returns the key prefix under which the queue's delayed records are stored. Each reset of the
// queue starts a new generation, whose prefix sorts after the keys of all earlier ones.
func (q *queue) schedulePrefix() []byte {
	if q.state.Generation == 0 {
		return queuePrefix(q.key)
	}
	return binary.BigEndian.AppendUint64(append(queuePrefix(q.key), 0xff), q.state.Generation)
}

// dueSize is the size in bytes of the delivery time in the key of a stored delayed record.
const dueSize = 8

// dueOf extracts the delivery time from the key of a stored delayed record.
func dueOf(key []byte) ident.Timestamp {
	return ident.Timestamp(binary.BigEndian.Uint64(key[len(key)-placeSize-dueSize:]))
}

// ownGeneration filters a page of stored delayed records, dropping those that were written after a later reset
// of the queue. This is needed for a queue that was never reset, whose key prefix also matches those records.
func ownGeneration(prefix []byte, items []kv.KeyValue) []kv.KeyValue {
	size := len(prefix) + dueSize + placeSize
	return slices.DeleteFunc(items, func(v kv.KeyValue) bool { return len(v.Key) != size })
}

func (q *queue) dueKey(at ident.Timestamp, p keyindex.Place) []byte {
	return appendPlace(binary.BigEndian.AppendUint64(q.prefixOfDue(at), uint64(at)), p)
}

// prefixOfDue returns the key prefix of the records with the given due time, in the store that storeOfDue names.
func (q *queue) prefixOfDue(at ident.Timestamp) []byte {
	if rq.IsRedriven(at) {
		return q.redrivenPrefix()
	}
	return q.schedulePrefix()
}

func placeOf(key []byte) keyindex.Place {
	at := key[len(key)-placeSize:]
	return keyindex.Place{Range: ident.RangeID(binary.BigEndian.Uint64(at)), Offset: ident.Offset(binary.BigEndian.Uint64(at[8:]))}
}

// delay decides where a record waits if its earliest delivery time is in the future. It sets t.Delay to keep
// the record in memory, or t.Due to move it to the store of delayed records. The caller must hold q.mu.
func (q *queue) delay(t *rq.FetchedRecord, notBefore, now ident.Timestamp) {
	wait := notBefore.Sub(now)
	switch {
	case wait <= 0:
	case wait <= maxInMemoryDelay && q.state.Delayed() < maxInMemoryDelayed && !q.state.Ordered: // in an ordered queue, a record waiting in memory would block its key
		t.Delay = wait
	default:
		t.Due = notBefore
	}
}

// park passes newly read records with a long delay to the background job that copies them to the store of
// delayed records. The caller must hold q.mu.
func (q *queue) park() {
	q.submitMove(&q.scheduleJob, q.state.DrainParking())
}

// copyToSchedule copies the first records of the given list to the store of delayed records, and returns how
// many it handled. It is idempotent.
func (q *queue) copyToSchedule(places []keyindex.Place, reserve reserveFunc) (int, error) {
	schedule, err := q.b.StateStore(q.env.Ctx, scheduleTopic)
	if err != nil {
		return 0, err
	}
	records, due := make([]*quirev1.QueueRecord, len(places)), make([]ident.Timestamp, len(places))
	q.mu.Lock()
	for i, p := range places {
		records[i], due[i] = q.prefetch.take(p), q.state.ParksUntil(p)
	}
	q.mu.Unlock()
	if records, err = q.fillMissing(q.env.Ctx, places, records, maxMoveBytes); err != nil {
		return 0, err
	}
	places = places[:len(records)]
	var values, changes []kv.Change
	var later []keyindex.Place
	for i, r := range records {
		if r == nil {
			continue
		}
		r.Attempt = q.state.ScheduleTag()
		ok, err := q.svc.encodeStored(q.dueKey(due[i], places[i]), r, r, &values, &changes)
		if err != nil {
			return 0, err
		}
		if !ok {
			later = append(later, places[i])
		}
	}
	if err := reserve(values, changes); err != nil {
		return 0, err
	}
	if err := schedule.Write(values...); err != nil {
		return 0, err
	}
	if err := q.store(schedule, changes); err != nil {
		return 0, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.scheduleJob.postponed = append(q.scheduleJob.postponed, later...)
	for i, p := range places {
		switch {
		case records[i] == nil:
			q.dropMissing(p)
		case slices.Contains(later, p):
		default:
			q.state.MarkParked(p)
			q.lowerNextDue(due[i])
		}
	}
	return len(places), nil
}

// lowerNextDue ensures that the store of delayed records is scanned once the given time is reached. The caller
// must hold q.mu.
func (q *queue) lowerNextDue(at ident.Timestamp) {
	if q.nextDue == 0 || at < q.nextDue {
		q.nextDue = at
	}
}

// freeSlots returns how many more unacknowledged records the queue can track, excluding the capacity reserved
// for the fetch in flight. The caller must hold q.mu.
func (q *queue) freeSlots() int { return max(q.state.FreeSlots()-q.reader.reserved, 0) }

// pollSchedule starts a background scan of the store of delayed records if one of them is due. A scan has to
// skip the records that the queue has already loaded, so it is put off until the queue has space for a large
// batch or has nothing to deliver. The caller must hold q.mu.
func (q *queue) pollSchedule() {
	few := q.freeSlots() == 0 || q.freeSlots() < maxReadAhead && q.state.Ready() > 0
	if q.scanning || few || q.nextDue == 0 || q.nextDue > q.b.Now() || time.Now().Before(q.retryScanAt) {
		return
	}
	from := q.nextDue
	q.scanning, q.nextDue = true, 0
	q.env.Go(func() {
		err := q.scanSchedule(from)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.scanning = false
		maps.DeleteFunc(q.leaving, func(_ keyindex.Place, due ident.Timestamp) bool { return due == 0 })
		if err != nil && q.env.Ctx.Err() == nil {
			q.env.Log.Warn("failed to read the schedule of delayed records", "topic", q.topic, "queue", q.name, "err", err)
			q.lowerNextDue(from)
			q.retryScanAt = time.Now().Add(scheduleRetryInterval)
		}
		q.Notify()
	})
}

// scanSchedule adds the delayed records that have become due to the queue, starting at the given due time. All
// records that were due earlier have already been added.
func (q *queue) scanSchedule(from ident.Timestamp) error {
	q.mu.Lock()
	known := q.state.Scheduled
	q.mu.Unlock()
	var seen scheduleScan
	if rq.IsRedriven(from) && q.requeues() && q.b.HasStateStore(deadTopic) {
		if _, err := q.scanDue(deadTopic, q.redrivenPrefix(), from, &seen); err != nil || seen.over {
			return err
		}
	}
	complete, err := q.scanDue(scheduleTopic, q.schedulePrefix(), from, &seen)
	q.mu.Lock()
	defer q.mu.Unlock()
	if complete && q.state.Scheduled == known-min(known, seen.fired) {
		// The scan saw every stored delayed record and none was added meanwhile, so its count is exact.
		q.state.Scheduled = seen.waiting
	}
	return err
}

// scanDue is the part of scanSchedule for the records with a key prefix in the named store. It reports whether it has
// seen the last of them.
func (q *queue) scanDue(name string, prefix []byte, from ident.Timestamp, seen *scheduleScan) (complete bool, err error) {
	store, err := q.b.StateStore(q.env.Ctx, name)
	if err != nil {
		return false, err
	}
	list := statestore.Pages{Store: store, Prefix: prefix, After: binary.BigEndian.AppendUint64(slices.Clip(prefix), uint64(from))}
	more := true
	for more && !seen.over {
		var items []kv.KeyValue
		if items, more, err = list.Next(q.env.Ctx, 2*maxReadAhead); err != nil {
			return false, err
		}
		q.mu.Lock()
		q.ingestDue(ownGeneration(prefix, items), seen)
		q.state.Scheduled = max(q.state.Scheduled, seen.waiting)
		q.mu.Unlock()
	}
	return !more, nil
}

// scheduleScan tracks one scan of the store of delayed records. It counts how many of this queue shard's
// records the scan has added to the queue, and how many it has left waiting.
type scheduleScan struct {
	waiting, fired uint64
	// over is set once the scan should stop, because it has reached a delayed record that is not due yet or
	// does not fit in the queue. That record may belong to any shard of the queue.
	over bool
}

// ingestDue takes one page of stored delayed records and adds those that are due to the queue, up to its limit
// on unacknowledged records. The caller must hold q.mu.
func (q *queue) ingestDue(items []kv.KeyValue, seen *scheduleScan) {
	now, room := q.b.Now(), q.freeSlots()
	var due []rq.FetchedRecord
	for i := range items {
		key := items[i].Key
		t := rq.FetchedRecord{Place: placeOf(key), Due: dueOf(key)}
		if _, settled := q.leaving[t.Place]; settled || q.state.Has(t.Place) {
			continue
		}
		record := &quirev1.QueueRecord{}
		err := decodeStored(items[i].Value, record)
		if err != nil {
			// Add the corrupt record to the queue anyway. The claim that reads it postpones it without blocking
			// other records.
			record.Key = nil
		}
		own := q.state.OwnsScheduled(record.Attempt, hashOf(record.Key, t.Place))
		switch {
		case t.Due > now || len(due) == room:
			q.lowerNextDue(t.Due)
			if seen.over = true; own {
				seen.waiting++
			}
		case own:
			t.Key = q.keyHash(record.Key, t.Place)
			// Keep the payload in memory if it is complete and fits, unless the queue is idle and would not release it.
			// Otherwise it is read again when the record is claimed.
			if err == nil && !q.reader.idle && !q.prefetch.full() && !hasOverflow(items[i].Value) {
				q.prefetch.adopt(t.Place, record)
			}
			due = append(due, t)
		}
	}
	q.state.IngestDue(q.now(), due)
	seen.fired += uint64(len(due))
}

// deleteScheduled deletes delayed and redriven records from their stores, including any large values that are stored
// under separate keys.
func (q *queue) deleteScheduled(ctx context.Context, keys [][]byte) error {
	byStore := map[string][][]byte{}
	for _, key := range keys {
		name := storeOfDue(dueOf(key))
		byStore[name] = append(byStore[name], key)
	}
	if err := q.deleteDue(ctx, scheduleTopic, byStore[scheduleTopic]); err != nil {
		return err
	}
	return q.deleteDue(ctx, deadTopic, byStore[deadTopic])
}

func (q *queue) deleteDue(ctx context.Context, store string, keys [][]byte) error {
	if len(keys) == 0 {
		return nil
	}
	schedule, err := q.b.StateStore(ctx, store)
	if err != nil {
		return err
	}
	var values [][]byte
	q.mu.Lock()
	for _, key := range keys {
		if q.overflowed[placeOf(key)] {
			values = append(values, overflowKey(key))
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
		delete(q.overflowed, placeOf(key))
		if q.scanning {
			// The running scan may already have read the deleted record, so it must still skip it.
			q.leaving[placeOf(key)] = 0
		} else {
			delete(q.leaving, placeOf(key))
		}
	}
	return nil
}

// Flush deletes from the store of delayed records any that were acknowledged but whose deletion was
// interrupted. The next coordinator would otherwise redeliver them.
func (q *queue) Flush(ctx context.Context) error {
	q.mu.Lock()
	if len(q.leaving) == 0 {
		q.mu.Unlock()
		return nil
	}
	done := q.own.Save()
	q.mu.Unlock()
	if err := q.own.AwaitSave(ctx, done); err != nil {
		return err
	}
	var left [][]byte
	q.mu.Lock()
	for p, due := range q.leaving {
		// Keep the stored copy of a record that is still waiting to be dead-lettered.
		if due > 0 && !q.state.Has(p) {
			left = append(left, q.dueKey(due, p))
		}
	}
	q.mu.Unlock()
	slices.SortFunc(left, bytes.Compare) // keeps simulations deterministic
	return q.deleteScheduled(ctx, left)
}
