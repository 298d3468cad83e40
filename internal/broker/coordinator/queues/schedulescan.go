package queues

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// loadRedriven makes the queue look for redriven records. The caller must hold q.mu.
func (sc *scheduler) loadRedriven() {
	sc.q.dispatcher.Scans.Invalidate()
	sc.startScanIfDue()
}

// redrivenScanTimeout is how long a redrive waits for another shard to find its records.
const redrivenScanTimeout = time.Second

// awaitRedriven is like loadRedriven, but waits briefly until the state counts the records. It releases q.mu meanwhile.
func (sc *scheduler) awaitRedriven(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, redrivenScanTimeout)
	defer cancel()
	sc.loadRedriven()
	// A scan that was already running may have passed the records, and is then followed by another.
	for sc.q.dispatcher.Scans.Running() && sc.q.awaitChange(ctx, redrivenScanTimeout) == nil {
		sc.startScanIfDue()
	}
}

func (sc *scheduler) startScanIfDue() {
	if from, ok := sc.q.dispatcher.StartScan(sc.q.conditions()); ok {
		sc.startScan(from)
	}
}

// startScan runs, in the background, a scan that the dispatcher has requested.
func (sc *scheduler) startScan(from ident.Timestamp) {
	q := sc.q
	q.env.Go(func() {
		err := sc.scan(from)
		q.mu.Lock()
		defer q.mu.Unlock()
		failed := err != nil && q.env.Ctx.Err() == nil
		if failed {
			q.env.Log.Warn("failed to read the schedule of delayed records", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.dispatcher.Scans.Finish(q.now(), failed)
		sc.scheduled.scanEnded()
		q.notify()
	})
}

// scan adds the delayed records that have become due to the queue, starting at the given due time. All
// records that were due earlier have already been added.
func (sc *scheduler) scan(from ident.Timestamp) error {
	q := sc.q
	q.mu.Lock()
	known, migrated := q.state.Scheduled, q.state.Schedule.Migrated
	// Most queues have no redriven records, and their first claim should not wait for the catalog to confirm that the store is missing.
	mayHaveRedriven := known > 0 || q.letters.isKnown()
	q.mu.Unlock()
	var seen scheduleScan
	if rq.IsRedriven(from) && mayHaveRedriven {
		if _, err := sc.scanDue(true, q.keys.redrivenPrefix(), from, &seen); err != nil || seen.over {
			return err
		}
	}
	complete, err := true, error(nil)
	if !migrated {
		complete, err = sc.scanDue(false, q.keys.schedulePrefix(), from, &seen)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if complete && q.state.Scheduled == known-min(known, seen.fired) {
		// The scan saw every stored delayed record and none was added meanwhile, so its count is exact.
		q.state.Scheduled = seen.waiting
	}
	return err
}

// scanDue is the part of scan for the delayed or the redriven records, given their key prefix. It reports whether it has
// seen the last of them.
func (sc *scheduler) scanDue(redriven bool, prefix []byte, from ident.Timestamp, seen *scheduleScan) (complete bool, err error) {
	q := sc.q
	store, err := sc.scheduled.open(q.env.Ctx, redriven)
	if err != nil {
		return false, err
	}
	from = max(from, 1) // skips the index of the redriven records
	list := statestore.Pages{Store: store, Prefix: prefix, After: binary.BigEndian.AppendUint64(slices.Clip(prefix), uint64(from))}
	more := true
	for more && !seen.over {
		var items []kv.KeyValue
		if items, more, err = list.Next(q.env.Ctx, 2*rq.MaxReadAhead); err != nil {
			return false, err
		}
		q.mu.Lock()
		sc.ingestDue(ownGeneration(prefix, items), seen)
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
func (sc *scheduler) ingestDue(items []kv.KeyValue, seen *scheduleScan) {
	q := sc.q
	now, room := q.b.Now(), q.dispatcher.FreeSlots()
	var due []rq.FetchedRecord
	for i := range items {
		key := items[i].Key
		t := rq.FetchedRecord{Place: placeOf(key), Due: dueOf(key)}
		if sc.scheduled.isHidden(t.Place) || q.state.Has(t.Place) {
			continue
		}
		record := &quirev1.QueueRecord{}
		err := decodeStored(items[i].Value, record)
		if err != nil {
			// Add the corrupt record to the queue anyway. The claim that reads it postpones it without blocking
			// other records.
			record.Key = nil
		}
		own := q.state.OwnsScheduled(record.Attempt, t.Place, hashOf(record.Key, t.Place))
		switch {
		case t.Due > now || len(due) == room:
			q.dispatcher.Scans.Add(t.Due)
			if seen.over = true; own {
				seen.waiting++
			}
		case own:
			t.Key = q.keyHash(record.Key, t.Place)
			// Keep the payload in memory if it is complete and fits, unless the queue is idle and would not release it.
			// Otherwise it is read again when the record is claimed.
			if err == nil && !q.dispatcher.Reads.Resting() && !q.prefetch.full() && !hasOverflow(items[i].Value) {
				q.prefetch.adopt(t.Place, record)
			}
			due = append(due, t)
		}
	}
	q.state.IngestDue(q.now(), due)
	if len(due) > 0 && rq.IsRedriven(due[0].Due) {
		q.own.MarkUnsaved() // only the state has the time from which their age counts
	}
	seen.fired += uint64(len(due))
}
