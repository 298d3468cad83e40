package queues

import (
	"bytes"
	"context"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// fillRecord copies v into r. The own callback must return a copy of its
// argument that outlives v.
func fillRecord(r *quirev1.QueueRecord, v *batch.View, own func([]byte) []byte) {
	r.Key, r.Value, r.TimeUs, r.AppendTimeUs = own(v.Key), own(v.Value), int64(v.Time), int64(v.AppendTime)
	r.Deleted, r.ExpiresUs, r.Counter = v.Kind == batch.Tombstone, int64(v.Expiry), v.Kind == batch.Delta || v.Kind == batch.Checkpoint
	for key, value := range v.Headers() {
		r.Headers = append(r.Headers, &quirev1.Header{Key: strings.ToValidUTF8(string(key), "\uFFFD"), Value: own(value)})
	}
}

// recordID returns the stable ID of the record r at location p.
func (q *queue) recordID(p keyindex.Place, r *quirev1.QueueRecord) string {
	return rq.RecordID(ident.TopicID(q.key[1:]), p, ident.Timestamp(r.AppendTimeUs))
}

// fillMissing reads the records that were not prefetched, and fills in their nil entries in the given slice. It
// returns only a prefix of the slice if the total size exceeds the byte limit or a later record cannot be read.
func (q *queue) fillMissing(ctx context.Context, places []keyindex.Place, out []*quirev1.QueueRecord, most int) ([]*quirev1.QueueRecord, error) {
	var missing []keyindex.Place
	for i, r := range out {
		if r == nil {
			missing = append(missing, places[i])
		}
		most -= r.SizeVT()
	}
	if len(missing) == 0 {
		return out, nil
	}
	found, err := q.readRecords(ctx, missing, most)
	if err != nil && out[0] == nil {
		return nil, err
	}
	for i, r := range out {
		switch {
		case r != nil:
		case len(found) == 0:
			return out[:i], nil
		default:
			out[i], found = found[0], found[1:]
		}
	}
	return out, nil
}

// readRecords reads the records at the given locations, in order, from the log or the store of delayed records,
// until their total size reaches the byte limit. It always reads at least one. Records that no longer exist are
// returned as nil. If a read fails, it returns the preceding records, or the error if there are none.
func (q *queue) readRecords(ctx context.Context, places []keyindex.Place, most int) ([]*quirev1.QueueRecord, error) {
	scheduled, trimmed := make([][]byte, len(places)), q.b.TrimFilter(q.topic)
	q.mu.Lock()
	for i, p := range places {
		if due := q.state.Due(p); due > 0 && (trimmed == nil || !trimmed(p) || rq.IsRedriven(due)) { // the log omits trimmed records
			scheduled[i] = q.dueKey(due, p)
		}
	}
	q.mu.Unlock()
	out := make([]*quirev1.QueueRecord, 0, len(places))
	// The sizes are unknown, so start with a small batch and double it.
	for few := 1; len(out) < len(places) && (len(out) == 0 || most > 0); few = min(2*few, len(places)) {
		from := len(out)
		to := from
		for to < min(from+few, len(places)) && scheduled[to] == nil {
			to++
		}
		var err error
		if to > from {
			out, err = q.readFromLog(ctx, places[from:to], out, &most)
		} else {
			var r *quirev1.QueueRecord
			r, err = q.readFromSchedule(ctx, scheduled[from])
			out, most = append(out, r), most-r.SizeVT()
		}
		switch {
		case err != nil && from > 0:
			return out[:from], nil
		case err != nil:
			return nil, err
		}
	}
	return out, nil
}

// readFromLog reads the records at the given locations from the log, or their rescued copies, appends them to the
// given slice, and subtracts their sizes from the remaining byte budget.
func (q *queue) readFromLog(ctx context.Context, places []keyindex.Place, others []*quirev1.QueueRecord, left *int) ([]*quirev1.QueueRecord, error) {
	found, n := make([]*quirev1.QueueRecord, len(places)), len(places)
	err := q.b.RecordsAt(ctx, q.topic, places, func(i int, _ *batch.Header, v *batch.View) {
		if *left <= 0 && len(others)+i > 0 {
			n = min(n, i)
			return
		}
		found[i] = &quirev1.QueueRecord{}
		fillRecord(found[i], v, bytes.Clone)
		*left -= found[i].SizeVT()
	})
	for i := 0; i < n && err == nil && q.compacted; i++ {
		switch {
		case found[i] != nil:
		case *left <= 0 && len(others)+i > 0:
			n = i
		default:
			found[i], err = q.readRescued(ctx, places[i])
			*left -= found[i].SizeVT()
		}
	}
	return append(others, found[:n]...), err
}

// readFromSchedule returns the scheduled record at key, or nil if there is none.
func (q *queue) readFromSchedule(ctx context.Context, key []byte) (*quirev1.QueueRecord, error) {
	store, err := q.b.StateStore(ctx, storeOfDue(dueOf(key)))
	if err != nil {
		return nil, err
	}
	r, overflowed, err := readStored(ctx, store, key)
	if overflowed {
		q.mu.Lock()
		q.overflowed[placeOf(key)] = true
		q.mu.Unlock()
	}
	return r, err
}
