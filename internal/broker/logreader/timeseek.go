package logreader

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// This file searches a partition by its producers' times.
//
// Those times have no order, and no relation to the append times. A search may therefore skip records only if it knows an upper
// bound of their times. Bounds come at two levels. The catalog has a coarse summary of each sealed segment, soon after its seal.
// Within a block of that summary, and in a segment without one, a search reads the records and leaves finer bounds in the
// timeCache. Missing bounds only make a search slower, and a search that is interrupted continues where it was.

// TimeMatch is the result of a search by time. Offset is the record's Kafka offset, or -1 if there is no such record.
type TimeMatch struct {
	Offset int64
	Time   ident.Timestamp
}

var noMatch = TimeMatch{Offset: -1}

// SeekRecordTime returns the first record whose producer's time is at or after t. Call Sync first. If ctx ends before the search does,
// the error is its cause.
func (p Partition) SeekRecordTime(ctx context.Context, t ident.Timestamp) (TimeMatch, error) {
	return p.searchTimes(ctx, func(s *timeSearch) (TimeMatch, error) { return s.first(t) })
}

// SeekHighestTime is like SeekRecordTime for the first record with the highest time in whole milliseconds, as Kafka clients see it.
func (p Partition) SeekHighestTime(ctx context.Context) (TimeMatch, error) {
	return p.searchTimes(ctx, func(s *timeSearch) (TimeMatch, error) {
		t, err := s.highest()
		if err != nil || t == catalog.NoTime {
			return noMatch, err
		}
		return s.first(ident.Timestamp(time.UnixMicro(int64(t)).UnixMilli() * 1000))
	})
}

// SyncedBounds is like Bounds, but never returns an end below the one that the last Sync has confirmed.
func (p Partition) SyncedBounds() (start, end int64) {
	for {
		c := p.chain()
		if start, end = p.bounds(c); p.stillOpen(c.active) {
			return start, end
		}
	}
}

// stillOpen reports whether cr has the partition's current open segment. If not, a high watermark that was read for it may lack
// that segment's records, because only the current segment's is kept.
func (p Partition) stillOpen(cr *catalog.Range) bool {
	p.l.topic.Refresh()
	return p.Range().Open.ID == cr.Open.ID
}

// searchTimes runs a search on the partition's current records, and repeats it if it fails because the catalog has changed.
func (p Partition) searchTimes(ctx context.Context, search func(*timeSearch) (TimeMatch, error)) (TimeMatch, error) {
	for stale := 0; ; {
		c := p.chain()
		s := &timeSearch{ctx: ctx, segments: &p.l.segments, chain: c.info.ReadableChain(c.active), end: p.l.segments.Committed(c.active).Offset}
		if !p.stillOpen(c.active) {
			continue
		}
		match, err := search(s)
		switch {
		case err == nil:
			return match, nil
		case ctx.Err() != nil:
			return noMatch, context.Cause(ctx)
		case stale < maxStaleAttempts && p.isOutdated(c):
			stale++
		case errors.Is(err, storage.ErrOutOfRange):
			return noMatch, cmp.Or(p.l.topic.Err(), error(status.New(status.Unavailable, "partition %d is not readable yet", p.index)))
		default:
			return noMatch, cmp.Or(p.l.topic.Err(), err)
		}
	}
}

// timeSearch is one attempt to search the readable records of a partition, up to the offset end of its last range.
type timeSearch struct {
	ctx      context.Context
	segments *Segments
	chain    []*catalog.Range
	end      ident.Offset
}

// timeSpan is the offsets [from, to) of one segment, with an upper bound of their times.
type timeSpan struct {
	cr       *catalog.Range
	key      timeKey
	from, to ident.Offset
	highest  ident.Timestamp
}

// spans iterates over the readable records in order, with the bounds that the catalog has.
func (s *timeSearch) spans() iter.Seq[timeSpan] {
	return func(yield func(timeSpan) bool) {
		each := func(cr *catalog.Range, g *catalog.OpenSegment, end ident.Offset, summary []catalog.TimeBlock) bool {
			if summary == nil {
				summary = []catalog.TimeBlock{{End: end, Highest: catalog.UnknownTime}}
			}
			base, floor := g.Base, cr.First().Offset
			for _, b := range summary {
				if from := max(base, floor); from < b.End && !yield(timeSpan{cr, timeKey{g.ID, base}, from, b.End, b.Highest}) {
					return false
				}
				base = b.End
			}
			return true
		}
		for _, cr := range s.chain {
			for i := range cr.Segments {
				if g := &cr.Segments[i]; g.Users > 0 && !each(cr, &g.OpenSegment, g.End, g.Times) {
					return
				}
			}
		}
		active := s.chain[len(s.chain)-1]
		each(active, active.Open, s.end, nil)
	}
}

// refine divides a span into blocks of about timeReadBytes. It reads those that are not cached.
func (s *timeSearch) refine(span timeSpan) iter.Seq2[timeSpan, error] {
	return func(yield func(timeSpan, error) bool) {
		cache := s.segments.cache.times
		for at := span.from; at < span.to; {
			b, ok := cache.find(span.key, at)
			if !ok {
				highest, read, err := s.segments.readHighest(s.ctx, span.cr, at, span.to)
				if err != nil {
					yield(timeSpan{}, err)
					return
				}
				b = catalog.TimeBlock{End: read.next, Highest: highest}
				cache.add(span.key, at, b, read.bytes)
			}
			if !yield(timeSpan{span.cr, span.key, at, min(b.End, span.to), b.Highest}, nil) {
				return
			}
			at = b.End
		}
	}
}

// first returns the first record whose time is at least t. A block whose bound reaches t has none if it has been trimmed or lost.
func (s *timeSearch) first(t ident.Timestamp) (TimeMatch, error) {
	for span := range s.spans() {
		if span.highest < t {
			continue
		}
		for block, err := range s.refine(span) {
			match := noMatch
			if err == nil && block.highest >= t {
				match, err = s.firstIn(block, t)
			}
			if err != nil || match != noMatch {
				return match, err
			}
		}
	}
	return noMatch, nil
}

// firstIn reads a block up to its first record whose time is at least t.
func (s *timeSearch) firstIn(block timeSpan, t ident.Timestamp) (TimeMatch, error) {
	match := noMatch
	visit := func(r *batch.Reader, b []byte, h *batch.Header, skip int) error {
		if highest, known := batch.HighestTime(b, h); match != noMatch || known && highest < t {
			return nil
		}
		if err := r.Reset(b); err != nil {
			return err
		}
		for r.Skip(skip); r.Next(); {
			if v := r.Record(); v.Time >= t {
				match = TimeMatch{int64(block.cr.KafkaOffset(h.UserBefore + uint64(v.Offset-h.Base))), v.Time}
				break
			}
		}
		return r.Err()
	}
	for at := block.from; at < block.to && match == noMatch; {
		read, err := s.segments.readTimes(s.ctx, block.cr, at, block.to, visit)
		if err != nil {
			return noMatch, err
		}
		at = read.next
	}
	return match, nil
}

// highest returns the highest time of any record, or catalog.NoTime. A bound may stem from a record that is gone, so it reads the
// blocks in descending order of their bounds, until none can improve the result. That is usually one block.
func (s *timeSearch) highest() (ident.Timestamp, error) {
	best := catalog.NoTime
	for _, span := range byHighest(slices.Collect(s.spans())) {
		if span.highest <= best {
			break
		}
		var blocks []timeSpan
		for block, err := range s.refine(span) {
			if err != nil {
				return 0, err
			}
			blocks = append(blocks, block)
		}
		for _, block := range byHighest(blocks) {
			for at := block.from; at < block.to && block.highest > best; {
				t, read, err := s.segments.readHighest(s.ctx, block.cr, at, block.to)
				if err != nil {
					return 0, err
				}
				at, best = read.next, max(best, t)
			}
		}
	}
	return best, nil
}

// byHighest sorts spans by descending bound. Among equal bounds the newest comes first, since it probably has the highest time.
func byHighest(spans []timeSpan) []timeSpan {
	slices.SortFunc(spans, func(a, b timeSpan) int {
		return cmp.Or(cmp.Compare(b.highest, a.highest), cmp.Compare(b.cr.ID, a.cr.ID), cmp.Compare(b.from, a.from))
	})
	return spans
}
