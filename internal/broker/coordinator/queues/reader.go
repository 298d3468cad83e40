package queues

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

const (
	// minReadAhead and maxReadAhead limit the number of records that a queue keeps ready. The target is about
	// twice the number claimed per second.
	minReadAhead = 16
	maxReadAhead = 1000
	// orderedReadAheadFactor limits an ordered queue's read-ahead to this multiple of the claim size, because
	// every write of its state includes the key hashes of all records that were read but not yet acknowledged.
	orderedReadAheadFactor = 100
	// readBytes is the usual size of a fetch. It is raised to bytesPerWantedRecord for each record that a claim
	// is waiting for, up to the size of a response.
	readBytes            = 1 << 20
	bytesPerWantedRecord = 64 << 10
)

// reader is the state of the goroutine that reads the topic for a queue. At most one runs at a time, and only
// while too few records are ready. The fields are guarded by queue.mu.
type reader struct {
	running bool
	// waitUntil is the latest deadline of the waiting claims. maxWanted is the largest number of records that
	// one of them wants.
	waitUntil time.Time
	maxWanted int
	// ahead is the target number of ready records. claimed counts the records claimed since the last
	// maintenance tick.
	ahead, claimed int
	// lastClaim is the number of records that the last claim requested.
	lastClaim int
	// idle is set when an unused queue drops its prefetched records. It suspends prefetching until the next
	// claim.
	idle bool
	// more is true if the last fetch did not reach the end of the topic. emptyReads counts consecutive fetches
	// that produced no ready record.
	more       bool
	emptyReads int
	// A scan reads without waiting until it finds a claimable record or the end of the topic. Scans are
	// numbered. These fields hold the numbers of the last scan that was started, the last that finished, and
	// the last that a claim has requested.
	started, done, needed uint64
	// Claims are numbered, and the claims field holds the latest number. atEndSince is the number of the latest
	// claim that had arrived when the reader last saw the end of the topic. Claims up to that number need not
	// wait for another read.
	claims, atEndSince uint64
	// reserved is the number of records that the fetch in flight may return. They already count against the
	// queue's limit on unacknowledged records.
	reserved int
	// wake cancels the current long poll. It is nil if there is none.
	wake context.CancelFunc
	// fetchDue is when the fetch in flight should return. It is zero if there is none.
	fetchDue time.Time
	err      error
}

// recordClaim updates the read-ahead target after a claim, given the numbers of records that it received and
// requested.
func (r *reader) recordClaim(n, most int) {
	r.claimed += n
	r.ahead = min(max(r.ahead, most), maxReadAhead)
	r.idle, r.lastClaim = false, most
}

// hasWaiters reports whether a claim is waiting for the next fetch.
func (r *reader) hasWaiters() bool { return r.done < r.needed || time.Until(r.waitUntil) > 0 }

// failure returns the error of the last fetch. A fetch that hangs counts as failed, so that a claim does not mistake it
// for an empty queue.
func (r *reader) failure() error {
	if late := time.Since(r.fetchDue); r.err == nil && !r.fetchDue.IsZero() && late > maxScanOvertime/2 {
		return status.New(status.Unavailable, "a read has got no response for %v", late.Round(time.Second))
	}
	return r.err
}

// needsRead reports whether the reader should fetch more records. The caller must hold q.mu.
func (q *queue) needsRead() bool {
	ready := q.state.Ready()
	switch {
	case q.state.FreeSlots() == 0:
		return false
	case q.prefetch.full() || q.reader.idle:
		return ready == 0 && q.reader.hasWaiters()
	case q.state.Ordered:
		// Records waiting behind another record with the same key count as prefetched too.
		few := ready < max(q.reader.lastClaim, 1) || q.state.Open()-q.state.Leased() < q.readAheadTarget()
		return few || q.state.NeedsRefill() || q.state.OthersDue(q.readAheadTarget())
	}
	return ready < q.readAheadTarget()
}

// readAheadTarget returns the number of records to prefetch. The caller must hold q.mu.
func (q *queue) readAheadTarget() int {
	if q.state.Ordered {
		return min(q.reader.ahead, orderedReadAheadFactor*max(q.reader.lastClaim, 1))
	}
	return q.reader.ahead
}

// readAhead starts the reader if it is not running and more records are needed. The caller must hold q.mu.
func (q *queue) readAhead() {
	if !q.reader.running && q.needsRead() {
		q.reader.running = true
		q.env.Go(q.readLoop)
	}
}

// refillLagging starts or wakes the log reader if a key with a long backlog is running out of records in
// memory. An ordered queue holds only a limited number of records per key, and leaves the rest in the log. The
// caller must hold q.mu.
func (q *queue) refillLagging() {
	if !q.state.NeedsRefill() {
		return
	}
	if q.reader.wake != nil {
		q.reader.wake()
	}
	q.readAhead()
}

// requestScan asks the reader to search the log on behalf of a claim of n records, and returns the number of
// that scan. If the scan finds nothing, the reader long-polls until the given deadline. If the reader is
// already long-polling and the deadline has not passed, it will see new records anyway, and requestScan returns
// 0. The caller must hold q.mu.
func (q *queue) requestScan(until time.Time, n int) uint64 {
	r := &q.reader
	if until.After(r.waitUntil) {
		r.waitUntil = until
	}
	if r.wake != nil && time.Until(until) > 0 {
		return 0
	}
	r.needed, r.maxWanted, r.idle = r.started+1, max(r.maxWanted, n), false
	if r.wake != nil {
		r.wake()
	}
	q.readAhead()
	return r.needed
}

// scanDone reports whether the search of the log with the given sequence number has finished, or the goroutine
// that reads the log has stopped.
func (q *queue) scanDone(look uint64) bool { return q.reader.done >= look || !q.reader.running }

// readLoop fetches records until enough are ready or no claim is waiting for more.
func (q *queue) readLoop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := &q.reader
	defer func() {
		r.running, r.maxWanted = false, 0
		q.Notify()
	}()
	if r.claimed > r.ahead {
		r.ahead = min(2*r.ahead, maxReadAhead)
	}
	r.emptyReads = 0
	for r.err = nil; q.own.Err() == nil && q.needsRead(); {
		wait := time.Duration(0)
		if r.done >= r.needed && q.state.Ready() == 0 && !r.more && !q.state.NeedsRefill() {
			if wait = min(time.Until(r.waitUntil), coord.MaxLongPoll); wait <= 0 {
				return
			}
		}
		more, err := q.fetchOnce(wait)
		switch r.err = err; {
		case err != nil && (coord.IsPermanent(err) || !r.hasWaiters()):
			return
		case err != nil:
			q.Notify()
			q.mu.Unlock()
			err := q.env.Await(q.env.Ctx, nil, coord.PollInterval)
			if q.mu.Lock(); err != nil {
				return // the coordinator is closing
			}
		case !more && q.state.Ready() > 0:
			return
		}
		q.Notify()
	}
}

// pressureIdleTimeout is how soon an idle queue drops its prefetched records while the prefetch memory is
// exhausted. Config.RestAfter applies instead if it is shorter.
const pressureIdleTimeout = time.Second

// maintainReader adapts the read-ahead target to the claim rate, and releases the prefetched records of an idle
// queue. The caller must hold q.mu.
func (q *queue) maintainReader() {
	r := &q.reader
	r.ahead = min(max(r.ahead/2, 2*r.claimed, minReadAhead), maxReadAhead)
	r.claimed = 0
	after := q.svc.cfg.RestAfter
	if q.prefetch.full() {
		after = min(after, pressureIdleTimeout)
	}
	if r.idle || r.running || r.hasWaiters() || time.Since(q.used) < after {
		return
	}
	if err := q.releaseReadAhead(); err != nil {
		q.env.Log.Error("failed to release prefetched queue records", "topic", q.topic, "queue", q.name, "err", err)
	}
}

// releaseReadAhead drops the prefetched records and stops prefetching until the next claim. The caller must
// hold q.mu, and the reader must not be running.
func (q *queue) releaseReadAhead() error {
	q.prefetch.drop()
	q.reader.idle, q.reader.more = true, true
	return q.state.ReleaseReadAhead(q.now())
}

// fetchOnce fetches and ingests one batch of records, long-polling if wait is positive. It reports whether the
// fetch returned records or a gap. The caller must hold q.mu, which is released during the fetch.
func (q *queue) fetchOnce(wait time.Duration) (more bool, err error) {
	r := &q.reader
	at, lagging, ok := q.state.ReadFrom(q.state.Ready() == 0 && r.hasWaiters() || q.state.OthersDue(q.readAheadTarget()))
	if !ok {
		r.more = false
		return false, nil
	}
	ctx, cancel := context.WithCancel(q.env.Ctx)
	defer cancel()
	if wait > 0 {
		r.wake = cancel
	} else {
		r.started++
	}
	request := logreader.FetchRequest{
		Topic: q.topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: at.Encode()}, Wait: wait,
		Filter: logreader.Filter{OmitRedriven: true},
	}
	request.MaxRecords, request.MaxBytes = q.fetchLimits()
	if wait > 0 {
		// Leave capacity for scheduled records that become due during the poll, and hold no memory while waiting.
		request.MaxRecords, request.MaxBytes = min(request.MaxRecords, (q.state.FreeSlots()+1)/2), minFetchBytes
	} else {
		request.MaxBytes = q.svc.ahead.startFetch(request.MaxBytes)
		defer q.svc.ahead.endFetch(request.MaxBytes)
	}
	r.reserved, r.fetchDue = request.MaxRecords, time.Now().Add(wait)
	claims := r.claims
	q.mu.Unlock()
	d, err := q.b.Fetch(ctx, request)
	q.mu.Lock()
	r.wake, r.reserved, r.fetchDue = nil, 0, time.Time{}
	if err == nil {
		defer d.Release()
		err = q.own.Err()
	}
	if err != nil {
		if wait == 0 {
			r.done = r.started
		}
		if ctx.Err() != nil && q.env.Ctx.Err() == nil {
			err = nil // the long poll was interrupted on purpose
		}
		return false, err
	}
	r.more = !d.AtEnd || lagging
	if wait > 0 {
		claims = r.claims // a long poll also covers the claims that arrived while it waited
	}
	if d.AtEnd || d.Cursor == request.Start.Cursor {
		r.atEndSince = claims
	}
	if q.state.IsSharded() && d.Cursor != request.Start.Cursor {
		q.own.MarkUnsaved() // save the cursor even if it only skipped other shards' records, so that retention can remove them
	}
	err = q.ingest(&d, at)
	if wait == 0 && (err != nil || q.state.Ready() > 0 || d.AtEnd && !lagging && !q.state.NeedsRefill()) {
		// The search for claimable records is over: it found one, reached the end of the topic, or failed.
		r.done = r.started
	}
	return len(d.Slices) > 0 || d.Gap != nil, err
}

// fetchLimits returns the record and byte limits of the next fetch. The caller must hold q.mu.
func (q *queue) fetchLimits() (records, bytes int) {
	r := &q.reader
	wanted := max(r.maxWanted, 1)
	records, bytes = max(2*q.readAheadTarget(), wanted), max(readBytes, wanted*bytesPerWantedRecord)
	if q.prefetch.full() { // memory is short: fetch only what claims need, doubling the count after each fetch that yields nothing to deliver
		records, bytes = wanted<<min(r.emptyReads, 11), wanted*bytesPerWantedRecord
	}
	return min(records, 2*maxReadAhead, q.state.FreeSlots()), min(bytes, maxClaimBytes)
}

// ingest adds fetched records to the queue's state and to the prefetch buffer. The second argument is the
// cursor at which the fetch started. The caller must hold q.mu.
func (q *queue) ingest(d *logreader.Delivery, from cursors.Cursor) error {
	next, err := cursors.Decode(d.Cursor)
	if err != nil {
		return err
	}
	if q.state.MaxPerKey = 0; q.b.Level().Has(feature.PartialRanges) { // older nodes cannot read a cursor that leaves the backlog of some keys in the log
		q.state.MaxPerKey = q.svc.cfg.MaxLine
	}
	if len(d.Slices) == 0 {
		q.state.Ingest(q.now(), rq.FetchResult{Start: from, Next: next, AtEnd: d.AtEnd, Lost: q.countGap(d.Gap)})
		return nil
	}
	start, err := cursors.Decode(d.Start)
	if err != nil {
		return err
	}
	day := q.b.Now()
	var read []rq.FetchedRecord
	var r batch.Reader
	for i := range d.Slices {
		s := &d.Slices[i]
		if err := r.Reset(s.Batch); err != nil {
			return err
		}
		r.Skip(s.Skip)
		for range s.Take {
			if !r.Next() {
				return r.Err()
			}
			v := r.Record()
			t := rq.FetchedRecord{
				Place: keyindex.Place{Range: start.Entries[s.Entry].Place.Range, Offset: v.Offset},
				Epoch: r.Header().Epoch, Hidden: r.Header().Hidden(v.Offset),
			}
			if t.Key = q.keyHash(v.Key, t.Place); q.compacted {
				t.Origin = originOf(r.Header(), v)
			}
			q.delay(&t, v.NotBefore, day)
			read = append(read, t)
			q.recentRecordBytes = len(v.Key) + len(v.Value) + responseOverhead
			if (!q.prefetch.full() || q.state.Claimable(&t)) && q.svc.ahead.admits(q.recentRecordBytes) {
				q.prefetch.put(t.Place, v)
			}
		}
	}
	lost, ready := q.countGap(d.Gap), q.state.Ready()
	q.state.Ingest(q.now(), rq.FetchResult{Records: read, Start: start, From: d.Start, Next: next, AtEnd: d.AtEnd, Lost: lost})
	for i := range read {
		// The record's key already has too many records in memory. Drop the payload; the record is read again
		// later.
		if !q.state.Has(read[i].Place) {
			q.prefetch.take(read[i].Place)
		}
	}
	if q.reader.emptyReads++; q.state.Ready() > ready {
		q.reader.emptyReads = 0
	}
	q.park()
	return nil
}

// countGap counts the records in gap as missed and returns their number. gap may be nil. The caller must hold
// q.mu.
func (q *queue) countGap(gap *logreader.Gap) uint64 {
	if gap == nil {
		return 0
	}
	// Prevent the cursor from being rewound past the gap, which would count the missed records twice.
	q.state.Pin()
	lost := q.state.Lost(gap.Records, gap.Known)
	if q.countMissed(lost); gap.Reason == logreader.GapRetention && lost > 0 {
		q.env.Log.Warn("retention has deleted jobs before their delivery", "topic", q.topic, "queue", q.name, "missed", lost)
	}
	return lost
}

// keyHash returns the hash of a record's key in an ordered queue, and 0 in an unordered one.
func (q *queue) keyHash(key []byte, p keyindex.Place) uint64 {
	if !q.state.Ordered {
		return 0
	}
	return hashOf(key, p)
}

// hashOf returns the hash of key. A record without a key is hashed by its location, so it is not ordered with
// any other.
func hashOf(key []byte, p keyindex.Place) uint64 {
	if len(key) == 0 {
		return xxh3.Hash(binary.LittleEndian.AppendUint64(binary.AppendUvarint(nil, uint64(p.Range)), uint64(p.Offset)))
	}
	return xxh3.Hash(key)
}
