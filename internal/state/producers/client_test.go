package producers

import (
	"fmt"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/record"
)

// client is a model producer that follows the protocol.
type client struct {
	id      batch.ProducerID
	session uint64
	next    uint64 // the last sequence number assigned
	sent    []*sent
	// view is the client's possibly stale list of key ranges. They cover the keyspace.
	view []keyspace.KeyRange
}

// sent is a record of the current session.
type sent struct {
	Record
	key              []byte
	acked, abandoned bool
}

func (s *sent) settled() bool { return s.acked || s.abandoned }

// produce creates a record with one of a few keys, or with none.
func (c *client) produce(t *rapid.T) {
	c.next += rapid.SampledFrom([]uint64{1, 1, 1, 2, 700}).Draw(t, "step")
	r := &sent{Record: Record{Sequence: c.next}}
	if k := rapid.IntRange(-2, 7).Draw(t, "key"); k >= 0 {
		r.key = fmt.Appendf(nil, "key %d", k)
		r.Position = keyspace.PositionOf(r.key)
		r.Sum = rapid.SampledFrom([]int64{0, 0, 1, 2, -1 << 62}).Draw(t, "sum")
	} else {
		r.Position = KeylessPosition(c.id, c.session, c.next)
	}
	c.sent = append(c.sent, r)
}

// acked marks records as acknowledged.
func (c *client) acked(session uint64, records []Record) {
	for _, r := range records {
		for _, s := range c.sent {
			if session == c.session && s.Sequence == r.Sequence {
				s.acked = true
			}
		}
	}
}

func (c *client) hasSettled(session, sequence uint64) bool {
	if session != c.session {
		return session < c.session
	}
	for _, s := range c.sent {
		if s.Sequence == sequence {
			return s.settled()
		}
	}
	return false
}

// open returns the outstanding records in a key range.
func (c *client) open(keyRange keyspace.KeyRange) (open []*sent) {
	for _, s := range c.sent {
		if keyRange.Contains(s.Position) && !s.settled() {
			open = append(open, s)
		}
	}
	return open
}

// floor returns the highest sequence number up to which no record in the key range is outstanding.
func (c *client) floor(keyRange keyspace.KeyRange) uint64 {
	if open := c.open(keyRange); len(open) > 0 {
		return open[0].Sequence - 1
	}
	return c.next
}

// prev returns the Prev field for a batch that starts at first. Records abandoned above the floor count as
// outstanding.
func (c *client) prev(keyRange keyspace.KeyRange, first uint64) uint64 {
	prev := c.floor(keyRange)
	for _, s := range c.sent {
		if keyRange.Contains(s.Position) && !s.acked && s.Sequence < first {
			prev = max(prev, s.Sequence)
		}
	}
	return prev
}

// refresh updates the client's view of the ranges. After a merge it keeps the old key ranges until they have no
// outstanding records.
func (c *client) refresh(w *world) {
	var view []keyspace.KeyRange
	for _, l := range w.activeRanges {
		if len(c.open(l.keyRange)) == 0 {
			view = append(view, l.keyRange)
			continue
		}
		for _, b := range c.view {
			if both, some := b.Intersect(l.keyRange); some {
				view = append(view, both)
			}
		}
	}
	c.view = view
}

// send encodes up to n outstanding records of a key range, starting with the i-th. The batch ends before any
// sequence number that was abandoned above the floor.
func (c *client) send(t *rapid.T, keyRange keyspace.KeyRange, i, n int) packet {
	open := c.open(keyRange)
	open = open[i:min(i+n, len(open))]
	for k := 1; k < len(open); k++ {
		if c.prev(keyRange, open[k].Sequence) > open[k-1].Sequence {
			open = open[:k]
		}
	}
	p := packet{h: batch.Producer{
		ID: c.id, Session: c.session, First: open[0].Sequence, KeyRange: keyRange,
		Floor: c.floor(keyRange), Prev: c.prev(keyRange, open[0].Sequence),
	}}
	b := batch.NewBuilder(batch.Options{Producer: &p.h})
	for _, s := range open {
		p.records = append(p.records, s.Record)
		r := batch.Record{Key: s.key, Sequence: s.Sequence}
		if s.Sum != 0 {
			r.Kind, r.Headers = batch.Delta, []record.Header{SumHeader(nil, s.Sum)}
		}
		if err := b.Add(&r); err != nil {
			t.Fatal(err)
		}
	}
	p.bytes = b.Finish()
	return p
}

// renew starts a new session, whose sequence numbers either continue or restart.
func (c *client) renew(continued bool) {
	c.session++
	c.sent = nil
	if !continued {
		c.next = 0
	}
}

// giveUp abandons all outstanding records.
func (c *client) giveUp() {
	for _, s := range c.sent {
		s.abandoned = s.abandoned || !s.acked
	}
}

// cuts returns the possible split points, which are the positions of the test's keys.
func cuts() (cuts []ident.Position) {
	for k := range 8 {
		cuts = append(cuts, keyspace.PositionOf(fmt.Appendf(nil, "key %d", k)))
	}
	return cuts
}
