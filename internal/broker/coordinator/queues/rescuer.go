package queues

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// rescuer gives a loaded queue the open records that compaction has removed from the log; see rescue.go.
type rescuer struct {
	q *instance
	// recovering is held by recoverRecords.
	recovering requestLock
}

// read returns the record at p, which compaction has removed from the log, or nil if it is lost.
func (rc *rescuer) read(ctx context.Context, p keyindex.Place) (*quirev1.QueueRecord, error) {
	set, err := rc.q.svc.rescuedOf(ctx, rc.q.key)
	if err != nil {
		return nil, err
	}
	r, err := readStored(ctx, set.store, set.key(p))
	if r != nil || err != nil {
		return r, err
	}
	if err := rc.recoverRecords(ctx, set, p); err != nil {
		return nil, err
	}
	r, err = readStored(ctx, set.store, set.key(p))
	return r, err
}

// startCleanUp deletes the rescued copies of finished records in the background.
func (rc *rescuer) startCleanUp() {
	q := rc.q
	if !q.compacted {
		return
	}
	q.env.Go(func() {
		ctx, cancel := context.WithTimeout(q.env.Ctx, storeMaintenanceInterval)
		defer cancel()
		set, err := q.svc.rescuedOf(ctx, q.key)
		if err == nil {
			err = set.dropFinished(ctx)
		}
		if coord.IsPermanent(err) && ctx.Err() == nil {
			q.env.Log.Warn("failed to delete the copies of finished jobs", "topic", q.topic, "queue", q.name, "err", err)
		}
	})
}

// recoverRecords handles an open record at p that compaction has trimmed without rescuing it. If the record still holds
// the current value of its key, compaction has copied it within the log, and that copy is rescued now. Otherwise the
// key was deleted, or the queue gets a later change of it.
//
// The search reads the log, so it covers all such records at once, and it outlasts a request that times out.
func (rc *rescuer) recoverRecords(ctx context.Context, set *rescuedRecords, p keyindex.Place) error {
	q := rc.q
	if err := rc.recovering.lock(ctx); err != nil {
		return err
	}
	defer rc.recovering.unlock()
	q.mu.Lock()
	searched := q.state.Origin(p) == 0
	q.mu.Unlock()
	if searched {
		return nil
	}
	wanted, err := rc.missingRecords(q.env.Ctx, set)
	if err == nil {
		err = rc.rescueCopies(q.env.Ctx, set, wanted)
	}
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, lost := range wanted {
		q.state.ForgetOrigin(lost)
	}
	return nil
}

// missingRecords returns the open records that are neither in the log nor rescued, by their origin.
func (rc *rescuer) missingRecords(ctx context.Context, set *rescuedRecords) (map[rq.Origin]keyindex.Place, error) {
	q := rc.q
	q.mu.Lock()
	places := q.state.LogLocations()
	q.mu.Unlock()
	places, err := set.lacking(ctx, places)
	if err != nil {
		return nil, err
	}
	inLog := make([]bool, len(places))
	if err := q.b.RecordsAt(ctx, q.topic, places, func(i int, _ *batch.Header, _ *batch.View) { inLog[i] = true }); err != nil {
		return nil, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	missing := map[rq.Origin]keyindex.Place{}
	for i, p := range places {
		if origin := q.state.Origin(p); origin != 0 && !inLog[i] {
			missing[origin] = p
		}
	}
	return missing, nil
}

// rescueCopies searches the log for copies of the wanted records, rescues them, and removes them from the map. A new
// reader receives the copies of all trimmed records.
func (rc *rescuer) rescueCopies(ctx context.Context, set *rescuedRecords, wanted map[rq.Origin]keyindex.Place) error {
	q := rc.q
	var r batch.Reader
	for start := (logreader.Start{}); len(wanted) > 0; {
		d, err := q.b.Fetch(ctx, logreader.FetchRequest{Topic: q.topic, Start: start, MaxBytes: readBytes})
		if err != nil {
			return err
		}
		err = d.Each(&r, func(v *batch.View, _ int) error {
			origin := originOf(r.Header(), v)
			p, ok := wanted[origin]
			if !ok {
				return nil
			}
			delete(wanted, origin)
			return set.add(ctx, p, v)
		})
		if d.Release(); err != nil {
			return err
		}
		if d.AtEnd {
			break
		}
		if d.Cursor == start.Cursor {
			return status.New(status.Unavailable, "cannot read to the end of topic %q right now", q.topic)
		}
		start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
	return set.flush(ctx)
}

func originOf(h *batch.Header, v *batch.View) rq.Origin {
	return rq.OriginOf(v.Key, keyindex.VersionOf(h, v))
}
