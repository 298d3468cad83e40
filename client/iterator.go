package client

import (
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/record"
)

// recordIterator iterates over successive deliveries, yielding each one's gap and then its records. Its
// position is always just after the last item yielded.
type recordIterator struct {
	pos    position
	walker walker
	d      *delivery      // the current delivery; nil before the first
	gap    *Gap           // the current delivery's gap, until it is yielded
	end    cursors.Cursor // where a bounded read stops
}

// endAt makes the iterator skip records written after cursor. The end is never placed before the start
// position, since the broker that reported the end may lag behind the one that issued the start cursor.
func (p *recordIterator) endAt(cursor, from string) (err error) {
	if p.end, err = cursors.Decode(cursor); err != nil {
		return unreadable(err)
	}
	if begin, err := cursors.Decode(from); err == nil && begin.Topic == p.end.Topic {
		p.end = p.end.Later(begin)
	}
	p.pos.tracker.EndAt(p.end)
	return nil
}

// setDelivery makes d the current delivery. The position stays before d's gap until the gap is yielded, so a
// reader that resumes from it sees the gap again.
func (p *recordIterator) setDelivery(d *delivery) {
	p.d, p.gap = d, d.gap
	p.walker.reset(d)
	if d.gap == nil || p.pos.cursor() == "" {
		p.pos.jump(d.begin())
	}
}

// next returns the next record, or a [*GapError] for missing records. It returns false at the end of the
// current delivery and on any other error.
func (p *recordIterator) next() (record.Record, bool, error) {
	if g := p.gap; g != nil {
		p.gap = nil
		p.pos.jump(p.d.begin())
		return record.Record{}, true, &GapError{*g}
	}
	for {
		rec, at, ok, err := p.walker.next()
		switch {
		case err != nil:
			return record.Record{}, false, err
		case !ok:
			if p.d != nil {
				p.pos.jump(p.d.cursor)
			}
			return record.Record{}, false, nil
		case p.pos.move(at) || at.copied && p.originalInBounds():
			return rec, true, nil
		}
	}
}

// originalInBounds reports whether a bounded read should yield the current record although it lies past the end
// of the read. The record is a copy made by compaction, and qualifies if its original was written before the
// end. A counter checkpoint always qualifies, because its sum may include earlier changes.
func (p *recordIterator) originalInBounds() bool {
	version, kind := p.walker.current()
	key := p.walker.reader.Record().Key
	return kind == batch.Checkpoint || p.end.Has(keyspace.PositionOf(key), version.Epoch, version.Offset)
}
