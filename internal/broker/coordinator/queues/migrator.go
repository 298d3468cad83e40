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
	"github.com/quirelog/quire/internal/state/schedule"
)

const (
	// migrationInterval is the pause between two passes, while some keys are left.
	migrationInterval = 5 * time.Second
	// migrationMargin keeps a pass away from the records that the scheduler is about to load.
	migrationMargin = 2 * time.Second
)

// migrator moves the delayed records that are stored under keys of their own into runs. One write of the state adds a run and
// lists its keys as superseded, so a crash leaves each job in exactly one place. A record that is due soon is not moved: the
// scheduler delivers it from its key, and the parker takes it over if it has to wait again.
type migrator struct {
	q         *instance
	runs      *runStore
	scheduled *scheduleStore
	merger    *merger
	// notBefore is the earliest start of the next pass. It is guarded by q.mu.
	notBefore time.Time
}

// needed reports whether migrate has work to do. The caller must hold q.mu.
func (mi *migrator) needed() bool { return len(mi.q.state.Schedule.Superseded) > 0 || mi.passIsDue() }

// passIsDue waits for the records that are still being copied to keys, because they could otherwise be found in both places.
// The caller must hold q.mu.
func (mi *migrator) passIsDue() bool {
	w := &mi.q.state.Schedule
	return w.Enabled && !w.Migrated && !time.Now().Before(mi.notBefore) && !w.ParksUnderKeys()
}

func (mi *migrator) migrate(ctx context.Context) error {
	q := mi.q
	if err := mi.deleteSuperseded(ctx); err != nil {
		return err
	}
	q.mu.Lock()
	due, counted := mi.passIsDue(), q.state.Scheduled
	if due {
		mi.notBefore = time.Now().Add(migrationInterval)
	}
	q.mu.Unlock()
	if !due {
		return nil
	}
	if counted > 0 || q.b.HasStateStore(scheduleTopic) {
		store, err := q.b.StateStore(ctx, scheduleTopic)
		if err == nil {
			err = mi.pass(ctx, store)
		}
		if err != nil {
			return err
		}
		if left, err := mi.anyLeft(ctx, store); left || err != nil {
			return err
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Schedule.Migrated = true
	q.dispatcher.Scans.Invalidate() // the scan corrects the count of records under keys
	q.own.MarkUnsaved()
	return nil
}

func (mi *migrator) pass(ctx context.Context, store *statestore.Store) error {
	q, prefix := mi.q, mi.q.keys.schedulePrefix()
	list := statestore.Pages{
		Store: store, Prefix: prefix, After: binary.BigEndian.AppendUint64(slices.Clip(prefix), uint64(q.b.Now().Add(migrationMargin))),
	}
	for more := true; more; {
		items, hasNext, err := list.Next(ctx, rq.Window/2)
		if err != nil {
			return err
		}
		more = hasNext
		for items = ownGeneration(prefix, items); len(items) > 0; {
			var entries []schedule.Entry
			if entries, items, err = mi.entriesOf(ctx, store, items); err == nil && len(entries) > 0 {
				err = mi.write(ctx, entries)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// entriesOf returns the entries for the next run, and the items that did not fit. It skips the records of other shards, and
// corrupt ones, which the scheduler reports when they are due.
func (mi *migrator) entriesOf(ctx context.Context, store *statestore.Store, items []kv.KeyValue) (entries []schedule.Entry, rest []kv.KeyValue, err error) {
	q := mi.q
	for size := 0; len(items) > 0 && size < maxParkBytes; items = items[1:] {
		v, r := &items[0], &quirev1.QueueRecord{}
		e := schedule.Entry{Position: schedule.Position{Due: dueOf(v.Key)}, Place: placeOf(v.Key)}
		if decodeStored(v.Value, r) != nil {
			continue
		}
		q.mu.Lock()
		own := q.state.OwnsScheduled(r.Attempt, e.Place, hashOf(r.Key, e.Place)) && mi.isMovable(&e, q.b.Now())
		e.Seq = q.state.Schedule.NextSeq()
		q.mu.Unlock()
		if !own {
			continue
		}
		there, err := loadOverflow(ctx, store, v.Key, v.Value, r)
		if r.Attempt = 0; err == nil {
			err = fillEntry(&e, r)
		}
		if err != nil {
			return nil, nil, err
		}
		if there {
			entries, size = append(entries, e), size+len(e.Payload)
		}
	}
	return entries, items, nil
}

// isMovable reports whether the scheduler cannot have loaded a record. The caller must hold q.mu.
func (mi *migrator) isMovable(e *schedule.Entry, now ident.Timestamp) bool {
	return e.Due > now && !mi.q.state.Has(e.Place) && !mi.scheduled.isHidden(e.Place)
}

// write moves records into a run. That frees more space than it needs, so it is not charged to the quota.
func (mi *migrator) write(ctx context.Context, entries []schedule.Entry) error {
	q := mi.q
	var run schedule.Run
	err := mi.runs.write(ctx, func(sink schedule.Sink, id schedule.RunID) (err error) {
		run, err = schedule.Write(sink, id, entries)
		return err
	}, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if err := q.own.Err(); err != nil {
			return err
		}
		var moved []rq.KeyedCopy
		now := q.b.Now()
		for i := range entries {
			if e := &entries[i]; mi.isMovable(e, now) {
				moved = append(moved, rq.KeyedCopy{Place: e.Place, Due: e.Due})
			} else {
				run.Remove(e)
			}
		}
		q.state.Schedule.CommitMigration(moved, run)
		mi.scheduled.supersede(moved)
		q.notify()
		return nil
	})
	if err != nil {
		return err
	}
	mi.merger.mergeSmallRuns()
	return mi.deleteSuperseded(ctx)
}

// deleteSuperseded deletes the keys whose jobs are in runs, once the state that says so is durable.
func (mi *migrator) deleteSuperseded(ctx context.Context) error {
	q := mi.q
	q.mu.Lock()
	var keys [][]byte
	for _, c := range q.state.Schedule.Superseded {
		keys = append(keys, q.keys.due(c.Due, c.Place))
	}
	q.mu.Unlock()
	if len(keys) == 0 {
		return nil
	}
	err := q.saveAfter(ctx, func() error { return nil })
	if err == nil {
		err = mi.scheduled.delete(ctx, keys)
	}
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Schedule.Superseded = slices.Clone(q.state.Schedule.Superseded[len(keys):])
	q.own.MarkUnsaved()
	return nil
}

// anyLeft reports whether the store has a record of any shard of the queue.
func (mi *migrator) anyLeft(ctx context.Context, store *statestore.Store) (bool, error) {
	list := statestore.Pages{Store: store, Prefix: mi.q.keys.schedulePrefix()}
	for {
		items, more, err := list.Next(ctx, 1)
		if len(items) > 0 || !more || err != nil {
			return len(items) > 0, err
		}
	}
}
