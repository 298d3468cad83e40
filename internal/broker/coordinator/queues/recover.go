package queues

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// recoverRecords handles an open record at p that compaction has trimmed without rescuing it. If the record still holds
// the current value of its key, compaction has copied it within the log, and that copy is rescued now. Otherwise the
// key was deleted, or the queue gets a later change of it.
//
// The search reads the log, so it covers all such records at once, and it outlasts a request that times out.
func (q *queue) recoverRecords(ctx context.Context, set *rescuedRecords, p keyindex.Place) error {
	select {
	case q.recoverLock <- struct{}{}:
		defer func() { <-q.recoverLock }()
	case <-ctx.Done():
		return coord.Canceled(ctx)
	}
	q.mu.Lock()
	searched := q.state.Origin(p) == 0
	q.mu.Unlock()
	if searched {
		return nil
	}
	wanted, err := q.missingRecords(q.env.Ctx, set)
	if err == nil {
		err = q.rescueCopies(q.env.Ctx, set, wanted)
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
func (q *queue) missingRecords(ctx context.Context, set *rescuedRecords) (map[rq.Origin]keyindex.Place, error) {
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
func (q *queue) rescueCopies(ctx context.Context, set *rescuedRecords, wanted map[rq.Origin]keyindex.Place) error {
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
			return set.add(p, v)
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
	return set.flush()
}

func originOf(h *batch.Header, v *batch.View) rq.Origin {
	return rq.OriginOf(v.Key, keyindex.VersionOf(h, v))
}
