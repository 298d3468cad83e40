package backlog

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

// skippedScanTimeout limits the search for the skipped records that a removal has left.
const skippedScanTimeout = time.Second

// SkippedRemoval is the effect of retention, compaction or a trim on the records that an ordered queue has skipped.
type SkippedRemoval struct {
	rq.SkippedLoss
	// Gap is nil unless the position of a lagging key has been removed. Next is the cursor of those keys after the gap.
	Gap  *logreader.Gap
	Next cursors.Cursor
	// oldest is the append time of the first remaining record that the search has found, and rest is where it has stopped.
	oldest ident.Timestamp
	rest   cursors.Cursor
}

// SkippedRemoval returns how many of the skipped records are lost. It reads the log only if a lagging key has been
// overtaken, and then a bounded amount. If that is not enough or fails, the result is an upper bound.
func (m *Meter) SkippedRemoval(ctx context.Context, topic string, k *rq.Skipped, removed logreader.Removals) SkippedRemoval {
	r := SkippedRemoval{rest: k.From}
	if len(k.From.Entries) == 0 {
		return r
	}
	next, gap := removed.Skip(k.From)
	if gap == nil {
		return r
	}
	ctx, cancel := context.WithTimeout(ctx, skippedScanTimeout)
	defer cancel()
	r.Gap, r.Next, r.rest = gap, next, next
	left, complete := uint64(0), len(k.Starts(next)) == 0
	for reads := 0; !complete && reads < maxScanReads; reads++ {
		n, atEnd, err := r.read(ctx, m.b, topic, k)
		if err != nil {
			break
		}
		left, complete = left+n, atEnd || len(k.Starts(r.rest)) == 0
	}
	r.SkippedLoss = k.Loss(gap.Records, left, complete)
	return r
}

// read advances the search by one fetch, and returns the number of skipped records in it.
func (r *SkippedRemoval) read(ctx context.Context, b Broker, topic string, k *rq.Skipped) (n uint64, atEnd bool, err error) {
	d, err := b.Fetch(ctx, logreader.FetchRequest{
		Topic: topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: r.rest.Encode()}, MaxBytes: scanReadBytes,
		Filter: logreader.Filter{OmitRedriven: true}, Unmetered: true,
	})
	if err != nil {
		return 0, false, err
	}
	defer d.Release()
	next, err := cursors.Decode(d.Cursor)
	if err == nil {
		err = eachRecord(&d, func(p keyindex.Place, h *batch.Header, _ *batch.View) {
			if k.Contains(p) {
				n, r.oldest = n+1, Earlier(r.oldest, h.AppendTime)
			}
		})
	}
	if err != nil {
		return 0, false, err
	}
	r.rest = next
	return n, d.AtEnd, nil
}

// OldestSkipped returns the append time of the oldest skipped record that remains after r, or 0 if there is none or it
// cannot be read.
func (m *Meter) OldestSkipped(ctx context.Context, topic string, k *rq.Skipped, r *SkippedRemoval) ident.Timestamp {
	oldest := r.oldest
	for _, p := range k.Starts(r.rest) {
		appended, _ := m.b.AppendTime(ctx, topic, p)
		oldest = Earlier(oldest, appended)
	}
	return oldest
}

// eachRecord calls f for each record of a delivery.
func eachRecord(d *logreader.Delivery, f func(keyindex.Place, *batch.Header, *batch.View)) error {
	if len(d.Slices) == 0 {
		return nil
	}
	start, err := cursors.Decode(d.Start)
	if err != nil {
		return err
	}
	var r batch.Reader
	for i := range d.Slices {
		slice := &d.Slices[i]
		if err := r.Reset(slice.Batch); err != nil {
			return err
		}
		r.Skip(slice.Skip)
		for n := 0; n < slice.Take && r.Next(); n++ {
			v := r.Record()
			f(keyindex.Place{Range: start.Entries[slice.Entry].Place.Range, Offset: v.Offset}, r.Header(), v)
		}
		if err := r.Err(); err != nil {
			return err
		}
	}
	return nil
}
