package queues

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

const (
	// maxInboxKeys limits the keys that are read for one run.
	maxInboxKeys = rq.Window / 2
	// maxSuperseded is the number of undeleted keys at which the inbox takes in no more, because the state lists them all.
	maxSuperseded = rq.Window
	// keyDeletionTimeout is how long a failing deletion is retried while new jobs may be waiting to be taken in.
	keyDeletionTimeout = time.Second
)

// This file holds the inbox's reads and writes.

// inboxBatch is the result of reading some keys.
type inboxBatch struct {
	// entries holds this shard's jobs, with the due times of their keys.
	entries []schedule.Entry
	// last is the last key that was read, or nil if no more follow.
	last []byte
}

// takeBatch continues the scan of the redriven or the delayed keys. It reports whether the remaining keys may include due jobs.
func (ib *inbox) takeBatch(ctx context.Context, redriven bool) (moreDue bool, err error) {
	q, scan := ib.q, &ib.delayed
	if redriven {
		scan = &ib.redriven
	}
	if q.mu.Lock(); scan.after == nil {
		scan.number = ib.requested
	}
	q.mu.Unlock()
	b, err := ib.readBatch(ctx, redriven, scan.after)
	if err == nil && len(b.entries) > 0 {
		if err = ib.writeRun(ctx, b.entries); lacksSpace(err) && ib.openDue(b.entries) {
			return true, nil // the next step reads the batch again, without those jobs
		}
	}
	if err != nil {
		return false, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	switch scan.after = b.last; {
	case b.last != nil:
		return dueOf(b.last) <= q.b.Now(), nil
	case redriven:
		ib.finished = scan.number
	default:
		q.state.Schedule.Migrated = true
		q.own.MarkUnsaved()
	}
	return ib.hasUnread(), nil
}

// open returns the store of the redriven or the delayed keys, or nil if it does not exist.
func (ib *inbox) open(ctx context.Context, redriven bool) (recordStore, error) {
	q := ib.q
	if redriven {
		return q.letters, nil
	}
	if !q.b.KnowsStateStore(delayedTopic) {
		if err := q.b.SyncCatalog(ctx); err != nil || !q.b.KnowsStateStore(delayedTopic) {
			return nil, err
		}
	}
	return q.openStore(ctx, delayedTopic)
}

// readBatch reads the jobs for one run, starting after a key, or at the first if that is nil.
func (ib *inbox) readBatch(ctx context.Context, redriven bool, after []byte) (b inboxBatch, _ error) {
	store, err := ib.open(ctx, redriven)
	if store == nil || err != nil {
		return b, err
	}
	list := statestore.Pages{Store: store, Prefix: ib.q.keys.schedulePrefix(), After: after}
	if redriven {
		list.Prefix = ib.q.keys.redrivenPrefix()
	}
	if after == nil {
		list.After = binary.BigEndian.AppendUint64(slices.Clip(list.Prefix), 1) // skips the index of the redriven jobs
	}
	for keys, size, more := 0, 0, true; more; {
		var items []kv.KeyValue
		if items, more, err = list.Next(ctx, maxInboxKeys-keys); err != nil {
			return b, err
		}
		for _, v := range ownGeneration(list.Prefix, items) {
			e, isJob, err := ib.entryOf(ctx, store, &v)
			if err != nil {
				return b, err
			}
			if isJob {
				b.entries, size = append(b.entries, e), size+len(e.Payload)
			}
			// Claims wait for the first batch, so it ends with the due jobs.
			if keys++; keys == maxInboxKeys || size >= maxParkBytes || after == nil && e.Due > ib.q.b.Now() {
				b.last = slices.Clone(v.Key)
				return b, nil
			}
		}
	}
	return b, nil
}

// entryOf returns the job of a key, or false if the key belongs to another shard or the job is finished. The payload of a corrupt
// key is read from the log instead.
func (ib *inbox) entryOf(ctx context.Context, store recordStore, v *kv.KeyValue) (e schedule.Entry, isJob bool, err error) {
	q, r := ib.q, &quirev1.QueueRecord{}
	e.Place, e.Due, e.Redriven = placeOf(v.Key), dueOf(v.Key), rq.IsRedriven(dueOf(v.Key))
	corrupt := decodeStored(v.Value, r)
	if corrupt != nil {
		r.Reset()
	}
	e.Key = hashOf(r.Key, e.Place)
	q.mu.Lock()
	own := q.state.OwnsScheduled(r.Attempt, e.Place, e.Key)
	q.mu.Unlock()
	switch {
	case !own, q.erased.Load().has(e.Place, r.Key): // the keyEraser deletes the latter
		return e, false, nil
	case corrupt != nil:
		q.env.Log.Error("the copy of a waiting job is corrupt, so the job is read from the topic", "topic", q.topic, "queue", q.name,
			"record", e.Place, "err", corrupt)
		return e, true, nil
	}
	if there, err := loadOverflow(ctx, store, v.Key, v.Value, r); !there || err != nil {
		return e, false, err
	}
	if !hasOverflow(v.Value) {
		ib.inline[rq.KeyedCopy{Place: e.Place, Due: e.Due}] = true
	}
	r.Attempt = 0 // it named the shard
	return e, true, fillEntry(&e, r)
}

// writeRun moves jobs into a run. That frees more space than it needs, so it is not charged to the quota. Like any page, it may use
// the reserve of a full disk.
func (ib *inbox) writeRun(ctx context.Context, found []schedule.Entry) error {
	q := ib.q
	q.mu.Lock()
	entries, keys := q.state.Schedule.PlanIntake(q.b.Now(), found)
	q.mu.Unlock()
	if len(entries) == 0 {
		return nil
	}
	var run schedule.Run
	err := ib.runs.write(ctx, func(sink schedule.Sink, id schedule.RunID) (err error) {
		run, err = schedule.Write(sink, id, entries)
		return err
	}, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := q.own.Err(); err != nil {
			return err
		}
		q.state.Schedule.CommitIntake(keys, run)
		q.own.MarkUnsaved()
		return nil
	})
	if err == nil {
		ib.merger.mergeSmallRuns()
	}
	return err
}

// openDue opens the due jobs for which no run could be stored, because finishing jobs is how a full disk gets space back. It reports
// whether there were any that the queue had room for.
func (ib *inbox) openDue(found []schedule.Entry) bool {
	q := ib.q
	q.mu.Lock()
	defer q.mu.Unlock()
	q.own.MarkUnsaved()
	return q.state.Schedule.OpenKeyed(q.now(), q.b.Now(), found, q.dispatcher.FreeSlots()) > 0
}

// read returns the record at the key of an open job, or nil if there is none; see rq.Schedule.OpenKeyed.
func (ib *inbox) read(ctx context.Context, key []byte) (*quirev1.QueueRecord, error) {
	store, err := ib.open(ctx, rq.IsRedriven(dueOf(key)))
	if store == nil || err != nil {
		return nil, err
	}
	return readStored(ctx, store, key)
}

// deleteSuperseded deletes the keys that the state lists as superseded, once that state is durable.
func (ib *inbox) deleteSuperseded(ctx context.Context) error {
	q := ib.q
	defer clear(ib.inline)
	q.mu.Lock()
	list := slices.Clone(q.state.Schedule.Superseded)
	q.mu.Unlock()
	if len(list) == 0 {
		return nil
	}
	err := q.saveAfter(ctx, func() error { return nil })
	ctx, cancel := context.WithTimeout(ctx, keyDeletionTimeout)
	defer cancel()
	for _, redriven := range []bool{true, false} {
		if keys := ib.keysOf(list, redriven); err == nil && len(keys) > 0 {
			var store recordStore
			if store, err = ib.open(ctx, redriven); store != nil && err == nil {
				err = store.Delete(ctx, keys...)
			}
		}
	}
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Schedule.KeysDeleted(len(list))
	q.own.MarkUnsaved()
	return nil
}

// keysOf returns all keys of the redriven or the delayed jobs in a list.
func (ib *inbox) keysOf(list []rq.KeyedCopy, redriven bool) (keys [][]byte) {
	for _, c := range list {
		if rq.IsRedriven(c.Due) != redriven {
			continue
		}
		key := ib.q.keys.due(c.Due, c.Place)
		if keys = append(keys, key); !ib.inline[c] {
			keys = append(keys, overflowKey(key))
		}
		if redriven {
			keys = append(keys, indexEntryOf(key))
		}
	}
	return keys
}
