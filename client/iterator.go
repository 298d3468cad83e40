package client

import (
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/record"
)

// recordIterator iterates over successive responses from the broker. For each, it yields any gap (missed
// records) and then the records. Its position is always just after the last item yielded.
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

// setDelivery starts iterating over the broker response d. If d reports a gap (missed records), the position
// stays before the gap until it is yielded, so a reader that resumes from that position sees the gap again.
func (p *recordIterator) setDelivery(d *delivery) {
	p.d, p.gap = d, d.gap
	p.walker.reset(d)
	if d.gap == nil || p.pos.cursor() == "" {
		p.pos.jump(d.begin())
	}
}

// step advances to the next record, which is then in p.walker.rec, or returns true and a [*GapError] for missing
// records. It returns false at the end of the current delivery and on any other error.
func (p *recordIterator) step() (bool, error) {
	if g := p.gap; g != nil {
		p.gap = nil
		p.pos.jump(p.d.begin())
		// The cursor of a bounded read never passes its end. If the gap does, its count includes records that the next
		// read reports again, so it is only an upper bound.
		gap := *g
		gap.Known = gap.Known && !p.pos.exceedsEnd(p.d.begin())
		return true, &GapError{gap}
	}
	for {
		ok, err := p.walker.next()
		switch {
		case err != nil:
			return false, err
		case !ok:
			if p.d != nil {
				p.pos.jump(p.d.cursor)
			}
			return false, nil
		case p.pos.move(&p.walker.at) || p.walker.at.copied && p.originalInBounds():
			return true, nil
		}
	}
}

// yieldTo passes the current record to yield, or err if it is not nil, and returns yield's result.
func (p *recordIterator) yieldTo(yield func(record.Record, error) bool, err error) bool {
	if err != nil {
		return yield(record.Record{}, err)
	}
	return yield(p.walker.rec, nil)
}

// originalInBounds reports whether a read with an end position should yield the current record although it lies
// past that end. The record is a copy made by compaction, and qualifies if its original was written before the
// end. A record that holds a counter's total always qualifies, because the total may include earlier changes.
func (p *recordIterator) originalInBounds() bool {
	version, kind := p.walker.current()
	key := p.walker.reader.Record().Key
	return kind == batch.Checkpoint || p.end.Has(keyspace.PositionOf(key), version.Epoch, version.Offset)
}
