package stream

import (
	"cmp"
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/lineage"
	"github.com/quirelog/quire/internal/segment"
)

// Bounds of a reading.
const (
	maxFetchRecords = 10_000
	// MaxFetchBytes is also the most that one node reads for another at a time.
	MaxFetchBytes = 8 << 20
	// maxUnpacked is how much the batches of an answer unpack to before it ends, and maxAnswer
	// how large it may get by its last batch, so that it fits into a frame.
	maxUnpacked = MaxFetchBytes
	maxAnswer   = 15 << 20
	// maxScan bounds how much one fetch goes through for a filter that picks
	// nothing, unpacked.
	maxScan = 64 << 20
	// pickBytes is how much is read at a time where not all is taken.
	pickBytes = 1 << 20
	// leastShare is the least that a reading of several ranges takes of one
	// before it goes on to the next.
	leastShare = 64 << 10
)

// bounds of one stretch.
type bounds struct{ records, bytes int }

// stretch is what one look at the log gave.
type stretch struct {
	slices   []Slice
	memory   []segment.Batches // what slices are in
	records  int
	bytes    int
	unpacked int    // bytes that the slices have when they are unpacked
	scanned  int    // bytes that were looked at
	shared   int    // those of them that were unpacked for several readers, and counted then
	passed   uint64 // records that were, also those that a filter left out
	// from is before the first record and after the gap.
	from lineage.Cursor
	next lineage.Cursor
	gap  *Gap
	// match, if not nil, says which keys are read. sought, if not nil, is where the one key is
	// that is read, in a topic that finds it.
	match  matcher
	sought *ident.Position
	picked []batch.Picked // memory for take
	atEnd  bool
	// unconfirmed is set instead of atEnd when the stretch reaches the end that this broker knows of,
	// but no leader has confirmed that end.
	unconfirmed bool
}

func (l *Log) delivery(s *stretch) Delivery {
	d := Delivery{Slices: s.slices, memory: s.memory, Cursor: s.next.Encode(), Gap: s.gap, AtEnd: s.atEnd}
	if len(s.slices) > 0 || s.gap != nil {
		d.Start = s.from.Encode()
	}
	m := l.metrics
	m.Records.Add(float64(s.records))
	m.Bytes.Add(float64(s.bytes))
	if s.gap != nil {
		m.Gaps.WithLabelValues(s.gap.Reason.String()).Add(float64(s.gap.Records))
	}
	return d
}

func (g GapReason) String() string {
	switch g {
	case GapRetention:
		return "retention"
	case GapOverflow:
		return "overflow"
	case GapLost:
		return "lost"
	case GapCompaction:
		return "compaction"
	}
	return "unknown"
}

// read gives records from a cursor on, over as many ranges and segments as fit.
func (l *Log) read(at lineage.Cursor, b bounds, f Filter) (stretch, error) {
	s := stretch{next: at, match: f.match(), sought: l.sought(f)}
	defer func() { l.metrics.Scanned.Add(float64(s.scanned - s.shared)) }()
	for {
		state := l.topic.State()
		graph := l.graph(state)
		f, err := graph.Normalize(s.next)
		if err != nil {
			return s, err
		}
		if f.Forgotten {
			s.gap = s.gap.plus(&Gap{Reason: GapRetention})
			l.missesForgotten(s.next.Entries, &f.Cursor)
		}
		s.next = f.Cursor
		parts := state.parts(graph, &s.next)
		if l.overGaps(&s, parts) {
			continue // entries may have met
		}
		s.from = lineage.Cursor{Topic: l.id, Entries: slices.Clone(s.next.Entries), Gaps: s.next.Gaps}
		went, err := l.round(parts, &s, b)
		if err != nil {
			return s, err
		}
		if s.records > 0 || s.scanned >= maxScan || s.atEnd && !l.topic.Refresh() || !s.atEnd && !went {
			break
		}
	}
	if s.records == 0 {
		// Nothing was picked on the way: whoever goes on begins behind it.
		s.from.Entries, s.from.Gaps = slices.Clone(s.next.Entries), s.next.Gaps
	}
	if s.atEnd && s.records == 0 {
		return s, l.topic.Over()
	}
	return s, nil
}

// round reads each part in turn, beginning with another one each time: first a share of
// what is wanted, then whatever the others left. It says whether it got on anywhere, and
// sets atEnd when there is no more.
func (l *Log) round(parts []rangePart, s *stretch, b bounds) (went bool, err error) {
	n := len(parts)
	if s.atEnd = n == 0; s.atEnd {
		return false, nil // others read it, or have to get on first
	}
	first := int(l.turn.Add(1) % uint64(n))
	share := b.bytes
	if n > 1 {
		share = max(b.bytes/n, leastShare)
	}
	ended := 0
	for pass := range 2 {
		ended = 0
		for k := range n {
			p := &parts[(first+k)%n]
			before := s.place(p).Offset
			end, err := l.readPart(s, p, bounds{b.records, min(b.bytes, s.bytes+share)})
			if err != nil {
				return went, err
			}
			went = went || s.place(p).Offset != before
			if end && !p.cr.Sealed() {
				ended++
			}
			if s.full(b) {
				return went, nil
			}
		}
		if share >= b.bytes || pass == 0 && ended == n {
			break
		}
		share = b.bytes
	}
	s.atEnd = ended == n
	return went, nil
}

// full says whether a stretch has all that it may.
func (s *stretch) full(b bounds) bool {
	return s.records >= b.records || s.records > 0 && (s.bytes >= b.bytes || s.unpacked >= maxUnpacked) || s.scanned >= maxScan
}

// readPart reads a part of a range until the bounds, a gap, the place of other entries, or
// the end of what there is, and says whether that is where it stands.
func (l *Log) readPart(s *stretch, p *rangePart, b bounds) (end bool, err error) {
	const attempts = 10
	stale := 0
	at := s.place(p)
	for !s.full(b) {
		if p.Until > 0 && at.Offset >= p.Until || at.Offset < p.cr.Start || l.lostAt(p.cr, at.Offset) != nil {
			return false, nil // a gap is told with the next stretch
		}
		some, done, err := l.readNext(s, p, b)
		switch {
		case errors.Is(err, segment.ErrOutOfRange) && stale < attempts:
			// The segment was rolled or trimmed between the two looks.
			l.topic.Refresh()
			now, ok := l.info().Range(p.cr.ID)
			if !ok {
				return false, nil
			}
			p.cr = now
			stale++
			continue
		case errors.Is(err, errLost):
			open, ok := p.cr.Find(at.Offset)
			if !ok || !l.info().Settings.Weak() && !l.goneForEver(&open) {
				return false, err
			}
			l.lost.Store(open.ID, at.Offset)
			return false, nil // told with the next stretch
		case err != nil:
			return false, cmp.Or(l.topic.Over(), err) // the files of a deleted topic are gone as well
		case !some:
			return true, nil
		case done:
			return false, nil
		}
	}
	return false, nil
}

// readNext takes the records of a part out of the next batches of its range. There are none at the end.
// It is done when the bounds are reached, or the place of other entries.
func (l *Log) readNext(s *stretch, p *rangePart, b bounds) (some, done bool, err error) {
	if l.readsTogether(s, p) {
		return l.readShared(s, p, b)
	}
	limit := segment.Limit{Bytes: b.bytes - s.bytes, Records: b.records - s.records}
	whole := p.Whole && s.match == nil
	if !whole {
		limit.Bytes = min(limit.Bytes, pickBytes)
	}
	batches, moved, err := l.readSought(p.cr, s, s.place(p), limit)
	if moved {
		s.join(p)
	}
	if moved || err != nil || len(batches.List) == 0 {
		return moved, false, err
	}
	done, err = s.take(batches.List, p, b)
	if whole {
		s.memory = append(s.memory, batches)
	} else {
		batches.Release() // what was picked is a copy
	}
	return true, done, err
}

// ReadRange reads in the segment that holds the offset, as far as it is committed;
// nothing at the end of the range.
func (l *Log) ReadRange(cr *catalog.Range, offset ident.Offset, limit segment.Limit) (segment.Batches, error) {
	open, ok := cr.Find(offset)
	if !ok {
		return segment.Batches{}, nil
	}
	list, err := l.readOpen(cr, &open, offset, limit)
	if err != nil && l.Trimmed(cr.ID, offset) {
		err = segment.ErrOutOfRange // its files are being deleted
	}
	return list, err
}

func (l *Log) readOpen(cr *catalog.Range, open *catalog.OpenSegment, offset ident.Offset, limit segment.Limit) (segment.Batches, error) {
	if open.OnlyOn(l.host.Self()) {
		seg, there := l.host.Local(open.ID)
		switch {
		case there:
			return seg.Read(offset, limit)
		case cr.Open != nil && open.ID == cr.Open.ID:
			return segment.Batches{}, nil // granted, not made yet: nothing is in it
		}
		return segment.Batches{}, segment.ErrOutOfRange
	}
	return l.Segment(cr, open).Read(offset, limit)
}

// Segment reads a segment of a range as far as it is committed.
func (l *Log) Segment(cr *catalog.Range, open *catalog.OpenSegment) *Segment {
	end := cr.End()
	if cr.Open != nil && open.ID == cr.Open.ID {
		end = l.topic.HighWatermark(cr).End
	} else if i := slices.IndexFunc(cr.Segments, func(g catalog.SealedSegment) bool { return g.ID == open.ID }); i >= 0 {
		end = cr.Segments[i].End
	}
	return &Segment{l: l, open: open, End: end}
}
