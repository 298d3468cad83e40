package queues

import (
	"cmp"
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/backlog"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

const (
	// readBytes is the usual size of a fetch. It is raised to bytesPerWantedRecord for each record that a claim
	// is waiting for, up to the size of a response.
	readBytes            = 1 << 20
	bytesPerWantedRecord = 64 << 10
	// pressureIdleTimeout is how soon an idle queue drops its prefetched records while the prefetch memory is
	// exhausted. Config.RestAfter applies instead if it is shorter.
	pressureIdleTimeout = time.Second
)

// logReader reads the queue's topic into its state and its prefetch buffer, when and as far as rq.ReadAhead decides. It
// runs at most one goroutine. The caller must hold q.mu for every method except run and awaitFetch.
type logReader struct {
	q       *instance
	waiting *waitingJobs
	// interrupt cancels the long poll in flight. It is nil if there is none.
	interrupt context.CancelFunc
}

// startOrInterrupt performs rq.Read.
func (lr *logReader) startOrInterrupt() {
	if lr.interrupt != nil {
		lr.interrupt()
		return
	}
	lr.q.env.Go(lr.run)
}

// readAhead starts the reader if it is not running and more records are needed.
func (lr *logReader) readAhead() {
	if lr.q.dispatcher.Reads.Start(lr.q.readConditions()) {
		lr.q.env.Go(lr.run)
	}
}

// refillLagging starts or interrupts the reader if a key with a long backlog is running out of records in memory. An
// ordered queue holds only a limited number of records per key, and leaves the rest in the log.
func (lr *logReader) refillLagging() {
	if !lr.q.state.NeedsRefill() {
		return
	}
	if lr.interrupt != nil {
		lr.interrupt()
	}
	lr.readAhead()
}

// useFreedSlots resumes reading after records have left the queue without a claim or an ack.
func (lr *logReader) useFreedSlots() {
	lr.refillLagging()
	lr.readAhead()
}

// run fetches records until enough are ready or no claim is waiting for more.
func (lr *logReader) run() {
	q, reads := lr.q, &lr.q.dispatcher.Reads
	q.mu.Lock()
	defer q.mu.Unlock()
	defer q.notify()
	defer reads.Stop()
	for reads.Begin(); q.own.Err() == nil; q.notify() {
		if q.state.NeedsRefill() {
			lr.dropLostBacklog()
		}
		wait, ok := reads.NextFetch(q.readConditions())
		if !ok {
			return
		}
		found, err := lr.fetch(min(wait, coord.MaxLongPoll))
		if !reads.Continue(q.now(), found, err) || err != nil && !lr.pause() {
			return
		}
	}
}

// pause waits before a failed fetch is repeated, without q.mu. It returns false if the coordinator is closing.
func (lr *logReader) pause() (ok bool) {
	q := lr.q
	q.notify()
	q.unlocked(func() { ok = q.env.Await(q.env.Ctx, nil, coord.PollInterval) == nil })
	return ok
}

// readWhile makes up to n fetches for as long as needed returns true, although no claim has asked for them. It does
// nothing if the reader is running. q.mu is released during the fetches.
func (lr *logReader) readWhile(n int, needed func() bool) (err error) {
	q, reads := lr.q, &lr.q.dispatcher.Reads
	if !reads.Acquire() {
		return q.own.Err()
	}
	for ; n > 0 && err == nil && q.state.FreeSlots() > 0 && needed(); n-- {
		reads.RequestSearch(1)
		_, err = lr.fetch(0)
	}
	reads.Release()
	lr.readAhead() // for the claims that have arrived meanwhile
	q.notify()
	return err
}

// awaitFetch returns once the fetch in flight, unless it is a long poll, has been ingested. The caller must not hold q.mu.
func (lr *logReader) awaitFetch(ctx context.Context) error {
	q := lr.q
	q.mu.Lock()
	defer q.mu.Unlock()
	for fetch := q.dispatcher.Reads.InFlight(); fetch != 0 && q.dispatcher.Reads.InFlight() == fetch; {
		if err := q.awaitChange(ctx, coord.PollInterval); err != nil {
			return err
		}
	}
	return nil
}

// maintain adapts the read-ahead to the rate of claims, and releases the prefetched records of an idle queue.
func (lr *logReader) maintain() {
	q, reads := lr.q, &lr.q.dispatcher.Reads
	reads.Adapt()
	after := q.svc.cfg.RestAfter
	if q.prefetch.full() {
		after = min(after, pressureIdleTimeout)
	}
	if !reads.MayRest(q.now()) || time.Since(q.used) < after {
		return
	}
	if err := lr.rest(); err != nil {
		q.env.Log.Error("failed to release prefetched queue records", "topic", q.topic, "queue", q.name, "err", err)
	}
}

// rest drops the prefetched records and stops prefetching until the next claim, unless the reader is running. A resting
// queue may still read pages and payloads, for example for a peek, so rest is called repeatedly.
func (lr *logReader) rest() error {
	q := lr.q
	if q.dispatcher.Reads.Running() {
		return nil
	}
	q.prefetch.drop()
	if lr.waiting.runs.dropCache(); q.dispatcher.Reads.Resting() {
		return nil
	}
	return q.dispatcher.Reads.Rest(q.now())
}

// fetch fetches and ingests one batch of records, long-polling if wait is positive. It reports whether it found records or
// a gap. q.mu is released during the fetch.
func (lr *logReader) fetch(wait time.Duration) (found bool, err error) {
	q, in := lr.q, lr.q.readConditions()
	f, ok := q.dispatcher.Reads.StartFetch(in, wait)
	if !ok {
		return false, nil
	}
	var outcome rq.FetchOutcome
	defer func() { q.dispatcher.Reads.FinishFetch(f, outcome) }()
	ctx, cancel := context.WithCancel(q.env.Ctx)
	defer cancel()
	request := logreader.FetchRequest{
		Topic: q.topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: f.From.Encode()}, Wait: wait,
		Filter: logreader.Filter{OmitRedriven: true}, MaxRecords: f.MaxRecords,
	}
	if wait > 0 {
		lr.interrupt, request.MaxBytes = cancel, minFetchBytes // hold no memory while waiting
	} else {
		request.MaxBytes = q.svc.ahead.startFetch(fetchBytes(f.Wanted, in.BufferFull))
		defer q.svc.ahead.endFetch(request.MaxBytes)
	}
	var d logreader.Delivery
	var topic *catalog.Topic
	q.unlocked(func() {
		d, err = q.b.Fetch(ctx, request)
		topic = q.svc.topicOf(q.key) // after the fetch, so that it lists the ranges that were read
	})
	if topic != nil {
		q.state.UpdateTopic(topic)
	}
	if lr.interrupt = nil; err == nil {
		defer d.Release()
		err = q.own.Err()
	}
	if err != nil {
		if ctx.Err() != nil && q.env.Ctx.Err() == nil {
			err = nil // the long poll was interrupted on purpose
		}
		return false, err
	}
	outcome = rq.FetchOutcome{Responded: true, AtEnd: d.AtEnd, Advanced: d.Cursor != request.Start.Cursor}
	if outcome.Advanced && (q.state.IsSharded() || len(d.Slices) == 0) {
		q.own.MarkUnsaved() // save the cursor even if it only skipped a hole or other shards' records, so that retention can remove them
	}
	ready := q.state.Ready()
	err = lr.ingest(&d, f.From)
	outcome.Malformed, outcome.Records, outcome.NewlyReady = err != nil, err == nil && len(d.Slices) > 0, q.state.Ready() > ready
	return len(d.Slices) > 0 || d.Gap != nil, err
}

// fetchBytes returns the size of a fetch for a claim that wants n records.
func fetchBytes(n int, bufferFull bool) int {
	size := n * bytesPerWantedRecord
	if !bufferFull {
		size = max(size, readBytes)
	}
	return min(size, maxClaimBytes)
}

// ingest adds the result of a fetch that started at from to the queue's state.
func (lr *logReader) ingest(d *logreader.Delivery, from cursors.Cursor) error {
	q := lr.q
	next, err := cursors.Decode(d.Cursor)
	if err != nil {
		return err
	}
	if q.state.MaxPerKey = q.svc.cfg.MaxLine; len(d.Slices) == 0 {
		q.state.Ingest(q.now(), rq.FetchResult{Start: from, Next: next, AtEnd: d.AtEnd, Lost: lr.countGap(d.Gap)})
		return nil
	}
	start, err := cursors.Decode(d.Start)
	if err != nil {
		return err
	}
	read, err := lr.prefetch(d, start)
	if err != nil {
		return err
	}
	q.state.Ingest(q.now(), rq.FetchResult{Records: read, Start: start, From: d.Start, Next: next, AtEnd: d.AtEnd, Lost: lr.countGap(d.Gap)})
	for i := range read {
		// The record's key already has too many records in memory. Drop the payload; the record is read again
		// later.
		if !q.state.Has(read[i].Place) {
			q.prefetch.take(read[i].Place)
		}
	}
	lr.waiting.advance()
	return nil
}

// prefetch returns the metadata of the fetched records, and copies their payloads to the buffer as far as memory allows.
func (lr *logReader) prefetch(d *logreader.Delivery, start cursors.Cursor) (read []rq.FetchedRecord, err error) {
	q, day, erased := lr.q, lr.q.b.Now(), lr.q.erased.Load()
	var r batch.Reader
	for i := range d.Slices {
		s := &d.Slices[i]
		if err := r.Reset(s.Batch); err != nil {
			return nil, err
		}
		r.Skip(s.Skip)
		for range s.Take {
			if !r.Next() {
				return nil, cmp.Or(r.Err(), errShortBatch)
			}
			v := r.Record()
			t := rq.FetchedRecord{
				Place: keyindex.Place{Range: start.Entries[s.Entry].Place.Range, Offset: v.Offset},
				Epoch: r.Header().Epoch, Hidden: r.Header().Hidden(v.Offset),
			}
			if t.Key = q.keyHash(v.Key, t.Place); q.compacted {
				t.Origin = originOf(r.Header(), v)
			}
			q.state.PlanDelay(&t, v.NotBefore, day)
			read = append(read, t)
			q.prefetch.recentSize = len(v.Key) + len(v.Value) + v.HeaderBytes() + responseOverhead
			if (!q.prefetch.full() || q.state.Claimable(&t)) && q.svc.ahead.admits(q.prefetch.recentSize) && !erased.has(t.Place, v.Key) {
				q.prefetch.put(t.Place, v)
			}
		}
	}
	return read, nil
}

// errShortBatch keeps the cursor from moving past records that a fetch has announced but does not contain.
var errShortBatch error = status.New(status.Unavailable, "a fetched batch has fewer records than expected")

// countGap counts the records in gap as missed and returns their number. gap may be nil.
func (lr *logReader) countGap(gap *logreader.Gap) uint64 {
	q := lr.q
	if gap == nil {
		return 0
	}
	// Prevent the cursor from being rewound past the gap, which would count the missed records twice.
	q.state.Pin()
	lost := q.state.Lost(gap.Records, gap.Known)
	lr.countLost(lost, gap.Reason)
	return lost
}

func (lr *logReader) countLost(n uint64, reason logreader.GapReason) {
	q := lr.q
	if q.countMissed(n); reason == logreader.GapRetention && n > 0 {
		q.env.Log.Warn("retention has deleted jobs before their delivery", "topic", q.topic, "queue", q.name, "missed", n)
	}
}

// dropLostBacklog counts the removed records of lagging keys as missed, and moves those keys past them. The gap that a
// fetch would report includes the records of other keys. q.mu is released meanwhile.
func (lr *logReader) dropLostBacklog() {
	q, skipped := lr.q, lr.q.state.Skipped()
	var lost backlog.SkippedRemoval
	q.unlocked(func() { lost = q.svc.backlog.SkippedRemoval(q.env.Ctx, q.topic, &skipped, q.b.Removals(q.topic)) })
	if lost.Gap != nil && q.env.Ctx.Err() == nil && q.own.Err() == nil && q.state.DropSkipped(&skipped, lost.Next, lost.Records) {
		lr.countLost(lost.Records, lost.Gap.Reason)
		q.own.MarkUnsaved()
	}
}
