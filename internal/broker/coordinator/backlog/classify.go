package backlog

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
)

const (
	// One call of Classify makes at most maxScanReads fetches of scanReadBytes.
	maxScanReads  = 16
	scanReadBytes = 1 << 20
	// maxScanDueBytes ends a scan that has read this many bytes of due records. Such a backlog needs workers whatever
	// follows it, and may be far too large to read.
	maxScanDueBytes = 64 << 20
	// At most maxScans scans are remembered, each for scanExpiry after its last use.
	maxScans   = 1024
	scanExpiry = 10 * time.Minute
)

// HeldKeys reports, for each of the sorted key hashes, whether a job that the queue has read holds that key. If exact is
// false, it may have missed some.
type HeldKeys func(keys []uint64) (held []bool, exact bool)

// UnreadJobs describes the records that a queue has not read.
type UnreadJobs struct {
	Topic string
	From  cursors.Cursor
	// Lag has their number and the oldest append time.
	Lag     logreader.Lag
	Ordered bool
	Held    HeldKeys
	// Busy reports whether workers are moving From, so that a long scan could not be resumed.
	Busy func() bool
	// OmitsHeldKeys is set if Lag includes blocked records that a fetch at From does not return.
	OmitsHeldKeys bool
	// Overrides lists the records that are canceled, or whose delay no longer applies.
	Overrides map[keyindex.Place]rq.Override
	// Replacements changes whenever records may have left the middle of the log.
	Replacements uint64
}

func (u *UnreadJobs) scanID() scanID {
	id := scanID{cursor: u.From.Encode(), ordered: u.Ordered}
	for p, o := range u.Overrides {
		id.overrides ^= xxh3.Hash(fmt.Append(nil, p, o))
	}
	return id
}

// Classify divides a queue's unread records into ready, delayed and blocked ones, which takes reading them. One call
// reads a bounded amount, and the next call for the same cursor goes on from there. So the counts of an idle queue become
// exact and then cost little, and a busy queue, whose cursor moves, costs one fetch. Whatever has not been read, for lack
// of time or because of an error, is estimated.
func (m *Meter) Classify(ctx context.Context, u *UnreadJobs, now ident.Timestamp) rq.Counts {
	unknown := rq.Counts{Ready: u.Lag.Records, Since: u.Lag.Oldest, Estimated: true}
	s := m.scans.get(u.scanID())
	select {
	case s.lock <- struct{}{}:
		defer func() { <-s.lock }()
	case <-ctx.Done():
		return unknown
	}
	// Each difference means that records have been removed.
	fresh := s.sample == nil || s.replacements != u.Replacements || s.oldest != u.Lag.Oldest || !u.Lag.Estimated && s.sample.records > u.Lag.Records
	if fresh {
		s.replacements = u.Replacements
		s.sample, s.oldest, s.cursor, s.dueBytes = newSample(u.Ordered, now), u.Lag.Oldest, u.From.Encode(), 0
	}
	s.sample.now = max(s.sample.now, now)
	atEnd := false
	for reads := 0; reads < maxScanReads && s.dueBytes < maxScanDueBytes; reads++ {
		var err error
		if atEnd, err = s.read(ctx, m.b, u); err != nil || atEnd {
			break
		}
		if fresh && s.sample.due == s.sample.records && s.sample.due > 0 && u.Busy() {
			break
		}
	}
	switch {
	case atEnd:
		c := s.sample.counts(now, u.Held)
		if u.OmitsHeldKeys {
			c.Blocked += u.Lag.Records - min(s.sample.records, u.Lag.Records)
		}
		return c
	case s.sample.records == 0:
		return unknown
	}
	return extrapolateCounts(s.sample.counts(now, u.Held), u.Lag.Records)
}

// scan is a resumable read of the records after a cursor.
type scan struct {
	// used is guarded by scanCache.mu, and the fields after lock by lock.
	used time.Time
	lock chan struct{}

	sample *sample
	// oldest is the append time of the first record, and cursor is where the next fetch starts.
	oldest ident.Timestamp
	cursor string
	// dueBytes is the size of the batches that held only due records.
	dueBytes int
	// replacements is UnreadJobs.Replacements at the start.
	replacements uint64
}

// read adds the next fetch to the sample, and reports whether it has reached the end of the topic.
func (s *scan) read(ctx context.Context, b Broker, u *UnreadJobs) (atEnd bool, err error) {
	d, err := b.Fetch(ctx, logreader.FetchRequest{
		Topic: u.Topic, Start: logreader.Start{Kind: logreader.StartCursor, Cursor: s.cursor}, MaxBytes: scanReadBytes,
		Filter: logreader.Filter{OmitRedriven: true}, Unmetered: true,
	})
	if err != nil {
		return false, err
	}
	defer d.Release()
	if len(d.Slices) > 0 {
		if err := s.add(&d, u.Overrides); err != nil {
			s.dueBytes = maxScanDueBytes // end the scan, because a repeated fetch would add some records twice
			return false, err
		}
	}
	s.cursor = d.Cursor
	return d.AtEnd, nil
}

func (s *scan) add(d *logreader.Delivery, overrides map[keyindex.Place]rq.Override) error {
	start, err := cursors.Decode(d.Start)
	if err != nil {
		return err
	}
	var r batch.Reader
	for i := range d.Slices {
		slice, later := &d.Slices[i], s.sample.records-s.sample.due
		if err := r.Reset(slice.Batch); err != nil {
			return err
		}
		r.Skip(slice.Skip)
		for n := 0; n < slice.Take && r.Next(); n++ {
			v := r.Record()
			switch overrides[keyindex.Place{Range: start.Entries[slice.Entry].Place.Range, Offset: v.Offset}] {
			case rq.OverrideCancel:
			case rq.OverrideRun:
				s.sample.add(r.Header().AppendTime, 0, v.Key)
			default:
				s.sample.add(r.Header().AppendTime, v.NotBefore, v.Key)
			}
		}
		if err := r.Err(); err != nil {
			return err
		}
		if s.sample.records-s.sample.due == later {
			s.dueBytes += len(slice.Batch)
		}
	}
	return nil
}

type scanID struct {
	cursor  string
	ordered bool
	// overrides is a digest of UnreadJobs.Overrides.
	overrides uint64
}

// scanCache remembers the recent scans. It is safe for concurrent use.
type scanCache struct {
	mu    sync.Mutex
	scans map[scanID]*scan
}

// get returns the scan with the given ID, which may be new.
func (c *scanCache) get(id scanID) *scan {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.scans[id]
	if s == nil {
		c.evict()
		s = &scan{lock: make(chan struct{}, 1)}
		c.scans[id] = s
	}
	s.used = time.Now()
	return s
}

// evict drops the expired scans, and the least recently used one if there is no space for another.
func (c *scanCache) evict() {
	var oldest scanID
	for id, s := range c.scans {
		if time.Since(s.used) > scanExpiry {
			delete(c.scans, id)
		} else if o := c.scans[oldest]; o == nil || s.used.Before(o.used) || s.used.Equal(o.used) && id.cursor < oldest.cursor {
			oldest = id
		}
	}
	if len(c.scans) >= maxScans {
		delete(c.scans, oldest)
	}
}
