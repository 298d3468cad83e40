package queues

import (
	"bytes"
	"context"
	"strings"

	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
)

// payloads reads open records that are not in the prefetch buffer: from the log, from the schedule, or from the copies
// that compaction has rescued.
type payloads struct {
	q       *instance
	inbox   *inbox
	runs    *runStore
	rescuer *rescuer
	outages outages
}

// fillMissing reads the records that were not prefetched, and fills in their nil entries in the given slice. It
// returns only a prefix of the slice if the total size exceeds the byte limit or a later record cannot be read. It
// does not wait long; see outages.read.
func (pl *payloads) fillMissing(ctx context.Context, places []keyindex.Place, out []*quirev1.QueueRecord, most int) ([]*quirev1.QueueRecord, error) {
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
	found, err := pl.outages.read(ctx, missing, most)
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

// take is like fillMissing, and first takes the records that are in the prefetch buffer.
func (pl *payloads) take(ctx context.Context, places []keyindex.Place, most int) ([]*quirev1.QueueRecord, error) {
	q, out := pl.q, make([]*quirev1.QueueRecord, len(places))
	trimmed := q.b.TrimFilter(q.topic)
	q.mu.Lock()
	for i, p := range places {
		if r := q.prefetch.take(p); trimmed == nil || !trimmed(p) {
			out[i] = r
		}
	}
	q.mu.Unlock()
	return pl.fillMissing(ctx, places, out, most)
}

// read reads the records at the given locations, in order, from the log or the queue's copies,
// until their total size reaches the byte limit. It always reads at least one. Records that no longer exist are
// returned as nil. If a read fails, it returns the preceding records, or the error if there are none.
func (pl *payloads) read(ctx context.Context, places []keyindex.Place, most int) ([]*quirev1.QueueRecord, error) {
	out, err := pl.readUnfiltered(ctx, places, most)
	if err != nil {
		return nil, err
	}
	erased, superseded := pl.q.erased.Load(), pl.supersededCopies(ctx, places[:len(out)])
	for i, r := range out {
		if superseded[places[i]] || erased.has(places[i], r.GetKey()) {
			out[i] = nil
		}
	}
	return out, nil
}

// supersededCopies returns the open records that have a copy although compaction has removed them; see supersededJobs. While the log
// cannot be read, the copies count as valid.
func (pl *payloads) supersededCopies(ctx context.Context, places []keyindex.Place) map[keyindex.Place]bool {
	q, topic := pl.q, pl.q.svc.topicOf(pl.q.key)
	var copied []keyindex.Place
	q.mu.Lock()
	for _, p := range places {
		if ref, redriven := q.state.Schedule.Copy(p); ref.Run != 0 && !redriven && mayBeSuperseded(topic, p) {
			copied = append(copied, p)
		}
	}
	q.mu.Unlock()
	gone, _ := q.findSuperseded(ctx, copied)
	return gone
}

// readUnfiltered is like read, but includes erased and superseded records.
func (pl *payloads) readUnfiltered(ctx context.Context, places []keyindex.Place, most int) ([]*quirev1.QueueRecord, error) {
	q := pl.q
	scheduled, trimmed := make([][]byte, len(places)), q.b.TrimFilter(q.topic)
	refs, pages := make([]schedule.Ref, len(places)), pl.runs.source(ctx)
	q.mu.Lock()
	for i, p := range places {
		if ref, redriven := q.state.Schedule.Copy(p); ref.Run != 0 && (trimmed == nil || !trimmed(p) || redriven) {
			refs[i] = ref
		}
		if due := q.state.Due(p); due > 0 && (trimmed == nil || !trimmed(p) || rq.IsRedriven(due)) { // the log omits trimmed records
			scheduled[i] = q.keys.due(due, p)
		}
	}
	q.mu.Unlock()
	out := make([]*quirev1.QueueRecord, 0, len(places))
	// The sizes are unknown, so start with a small batch and double it.
	for few := 1; len(out) < len(places) && (len(out) == 0 || most > 0); few = min(2*few, len(places)) {
		from := len(out)
		to := from
		for to < min(from+few, len(places)) && scheduled[to] == nil && refs[to].Run == 0 {
			to++
		}
		var err error
		if to > from {
			out, err = pl.readFromLog(ctx, places[from:to], out, &most)
		} else {
			var r *quirev1.QueueRecord
			if scheduled[from] != nil {
				r, err = pl.inbox.read(ctx, scheduled[from])
			} else {
				r, err = pl.runs.readTaken(pages, refs[from], places[from])
			}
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
func (pl *payloads) readFromLog(
	ctx context.Context, places []keyindex.Place, others []*quirev1.QueueRecord, left *int,
) ([]*quirev1.QueueRecord, error) {
	q := pl.q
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
			found[i], err = pl.rescuer.read(ctx, places[i])
			*left -= found[i].SizeVT()
		}
	}
	return append(others, found[:n]...), err
}

// dropMissing removes an open record whose payload no longer exists. The record counts as missed, unless its key in the inbox is
// gone: then an older release has finished it, and did not save its state afterwards. The caller must hold q.mu.
func (pl *payloads) dropMissing(p keyindex.Place) {
	q := pl.q
	if !q.state.Has(p) {
		return
	}
	if trimmed := q.b.TrimFilter(q.topic); q.state.Due(p) == 0 || trimmed != nil && trimmed(p) {
		q.countMissed(1)
	} else {
		q.state.MarkDeadLettered(p) // if the record is dying, that release has stored its letter
	}
	q.state.Forget(p)
}

// fillRecord copies v into r. The own callback must return a copy of its
// argument that outlives v.
func fillRecord(r *quirev1.QueueRecord, v *batch.View, own func([]byte) []byte) {
	r.Key, r.Value, r.TimeUs, r.AppendTimeUs = own(v.Key), own(v.Value), int64(v.Time), int64(v.AppendTime)
	r.Deleted, r.ExpiresUs, r.Counter = v.Kind == batch.Tombstone, int64(v.Expiry), v.Kind == batch.Delta || v.Kind == batch.Checkpoint
	for key, value := range v.Headers() {
		r.Headers = append(r.Headers, &quirev1.Header{Key: strings.ToValidUTF8(string(key), "\uFFFD"), Value: own(value)})
	}
}
