package client

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"

	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// readStep is how much a [Reading] fetches at once. Two such deliveries, the one
// in hand and the next, stay in a processor's cache; larger ones do not, and
// are slower by a third.
const readStep = 1 << 20

// Reading reads a topic up to where its end was when the reading was made.
// Make one with [Client.Read] and iterate over [Reading.All].
type Reading struct {
	c     *Client
	ctx   context.Context
	topic string
	cfg   readConfig

	busy atomic.Bool
	// What follows is the iterator's, but for the position in the passage.
	passage
	last   bool         // the delivery in hand goes up to the end or over it
	ahead  chan fetched // the fetch that is under way; nil if none
	failed error
	over   bool
}

// fetched is the outcome of a fetch.
type fetched struct {
	d   delivery
	err error
}

// Read reads the records of topic from the given place up to what is its end
// now; what is written later is not read. The next records are fetched while
// the program consumes. ctx is for the whole reading.
//
// The error says at once if there is no such topic or the cursor is not one of
// its own.
//
// While a range has no leader, the end of the topic is unknown. Read then yields
// the records that the broker knows to be committed and waits for a leader. It
// ends at the first end that a leader confirms, or fails with unavailable.
func (c *Client) Read(ctx context.Context, topic string, from From, opts ...ReadOption) (*Reading, error) {
	r := &Reading{c: c, ctx: ctx, topic: topic, passage: passage{walker: walker{topic: topic}}}
	for _, opt := range opts {
		opt.setRead(&r.cfg)
	}
	if err := checkFilter(r.cfg.filter); err != nil {
		return nil, err
	}
	end, err := c.fetchEnd(ctx, topic, from.kind != fromEnd)
	switch {
	case errors.Is(err, errEndUnknown):
		// No leader can name the end. Read without one, until a delivery reports the end.
	case err != nil:
		return nil, err
	case from.kind == fromEnd:
		r.pos.jump(end.begin())
		r.over = true
		return r, nil
	default:
		if err := r.endAt(end.begin(), from.cursor); err != nil {
			return nil, err
		}
	}
	r.pos.jump(from.cursor)
	d, err := c.fetch(ctx, topic, from, fetchConfig{filter: r.cfg.filter, maxBytes: readStep})
	if err != nil {
		return nil, err
	}
	return r, r.open(&d)
}

// All iterates over the records. Where records are missing it yields a
// [*GapError] and goes on; after any other error it ends. An iteration that
// was left continues with the next one where it was. There may be one at a
// time.
func (r *Reading) All() iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		if !r.busy.CompareAndSwap(false, true) {
			yield(record.Record{}, invalid("the reading has another iteration running"))
			return
		}
		defer r.busy.Store(false)
		r.fetchAhead()
		for {
			rec, err := r.next()
			if err == errEnd {
				return
			}
			if !yield(rec, err) || r.failed != nil {
				return
			}
		}
	}
}

// Cursor is where the reading is: after the last record that the iteration
// yielded, and at the end when it is over. It may be called while the
// iteration runs.
func (r *Reading) Cursor() string { return r.pos.cursor() }

// Version is that of the last record which the iteration yielded, empty before the first:
// what [IfVersion] wants of a log, if the reading is of one [Key].
func (r *Reading) Version() string { return r.pos.version() }

// open puts a delivery in hand.
func (r *Reading) open(d *delivery) (err error) {
	r.enter(d)
	if r.last = d.atEnd; !r.last {
		r.last, err = r.pos.ends(d.cursor)
	}
	return err
}

// next gives the next record or gap, errEnd at the end, or the reason why
// there are no more and sets failed.
func (r *Reading) next() (record.Record, error) {
	for r.failed == nil {
		if r.over {
			return record.Record{}, errEnd
		}
		if r.ctx.Err() != nil {
			r.failed = contextError(r.ctx, "reading "+r.topic)
			break
		}
		rec, ok, err := r.passage.next()
		switch {
		case ok:
			return rec, err
		case err != nil:
			r.failed = err
		default:
			r.failed = r.advance()
		}
	}
	return record.Record{}, r.failed
}

// advance puts the next delivery in hand, or ends the reading.
func (r *Reading) advance() error {
	if r.last {
		r.over = true
		return nil
	}
	r.fetchAhead()
	f := <-r.ahead
	r.ahead = nil
	if f.err != nil {
		return f.err
	}
	if f.d.cursor == r.d.cursor && !f.d.atEnd && f.d.gap == nil {
		// Asking again would get the same answer, for ever.
		return status.New(status.ProtocolViolation, "the broker gives no more of topic %s and does not say why", r.topic)
	}
	if err := r.open(&f.d); err != nil {
		return err
	}
	r.fetchAhead()
	return nil
}

// fetchAhead begins to fetch the delivery after the one in hand, if there is
// one and nobody does. It needs nobody to wait for it: it ends with the
// reading's context or the client.
func (r *Reading) fetchAhead() {
	if r.over || r.last || r.ahead != nil {
		return
	}
	ahead, from := make(chan fetched, 1), Cursor(r.d.cursor)
	fetch := func() {
		d, err := r.c.fetch(steady(r.ctx), r.topic, from, fetchConfig{filter: r.cfg.filter, maxBytes: readStep})
		ahead <- fetched{d, err}
	}
	if !r.c.tasks.Go(fetch) {
		ahead <- fetched{err: closedError("client")}
	}
	r.ahead = ahead
}
