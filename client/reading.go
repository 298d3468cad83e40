package client

import (
	"context"
	"errors"
	"iter"
	"sync/atomic"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

const (
	// readStep is the number of bytes that a [Reader] fetches at a time. At this size the current and the
	// prefetched deliveries fit in the CPU cache. Larger deliveries are a third slower.
	readStep = 1 << 20
	// prefetchDepth is the number of deliveries that a Reader fetches in advance. Each fetch needs the cursor of the
	// previous one, so they are serial. With two, the next fetch starts without waiting for the caller.
	prefetchDepth = 2
)

// Reader reads a topic up to the end that it had when the Reader was created. Create one with [Client.Read]
// and iterate over [Reader.All].
type Reader struct {
	c     *Client
	ctx   context.Context
	topic string
	cfg   readConfig

	busy atomic.Bool
	// The fields below belong to the iterating goroutine, except for the position, which has its own lock.
	recordIterator
	last   bool        // the current delivery reaches the end of the read
	ahead  []*prefetch // the next deliveries, oldest first
	failed error
	over   bool
}

// prefetch is a fetch that runs in the background. Its other fields are valid once done is closed.
type prefetch struct {
	done chan struct{}
	d    delivery
	err  error
	// final is set if no fetch should follow this one, because it failed or reached the end of the read.
	final bool
}

// Read returns a [Reader] of the topic's records from the given position to the current end. Records written
// later are not included. The Reader prefetches records while the caller consumes them, and ctx applies to its
// whole lifetime.
//
// Read fails immediately if the topic does not exist or the cursor belongs to another topic.
//
// While a range has no leader, the end of the topic is unknown. The Reader then yields the records that the
// broker knows to be committed and waits for a leader. It stops at the first end that a leader confirms, or
// fails with [status.Unavailable].
func (c *Client) Read(ctx context.Context, topic string, from From, opts ...ReadOption) (*Reader, error) {
	r := &Reader{c: c, ctx: ctx, topic: topic, recordIterator: recordIterator{walker: walker{topic: topic}}}
	for _, opt := range opts {
		opt.setRead(&r.cfg)
	}
	if err := checkFilter(r.cfg.filter); err != nil {
		return nil, err
	}
	end, err := r.fetchBound(from)
	switch {
	case errors.Is(err, errEndUnknown):
		// No leader can report the end of the topic now. Start reading anyway, until a later response reports
		// the end.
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

// fetchBound asks the broker for the position at which the read must stop: the ReadTo position or the end of
// the topic. That position is the start of the returned delivery.
func (r *Reader) fetchBound(from From) (delivery, error) {
	if r.cfg.to == nil || from.kind == fromEnd {
		return r.c.fetchEnd(r.ctx, r.topic, from.kind != fromEnd)
	}
	return r.c.fetch(r.ctx, r.topic, *r.cfg.to, fetchConfig{maxRecords: 1, maxBytes: 1})
}

// All returns an iterator over the records. If records are missing, it yields a [*GapError] and continues. Any
// other error ends the iteration. If the caller breaks out of the loop, the next iteration resumes at the same
// position. Only one iteration may run at a time.
func (r *Reader) All() iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		if !r.busy.CompareAndSwap(false, true) {
			yield(record.Record{}, invalid("another iteration of this reader is already running"))
			return
		}
		defer r.busy.Store(false)
		r.fetchAhead()
		for {
			err := r.next()
			if err == errEnd {
				return
			}
			if !r.yieldTo(yield, err) || r.failed != nil {
				return
			}
		}
	}
}

// Cursor returns the position after the last record yielded, or the end once the iteration has finished. It may
// be called concurrently with the iteration.
func (r *Reader) Cursor() string { return r.pos.cursor() }

// Version returns the version of the last record yielded, or "" before the first. When reading a single [FilterKey],
// it can be passed to [IfVersion].
func (r *Reader) Version() string { return r.pos.version() }

// open makes d the current delivery and determines whether it is the last.
func (r *Reader) open(d *delivery) (err error) {
	r.setDelivery(d)
	if r.last = d.atEnd; !r.last {
		r.last, err = r.pos.reachesEnd(d.cursor)
	}
	return err
}

// next advances to the next record. It returns a [*GapError] for a gap, and errEnd at the end. Any other error is final
// and is stored in r.failed.
func (r *Reader) next() error {
	for r.failed == nil {
		if r.over {
			return errEnd
		}
		if r.ctx.Err() != nil {
			r.failed = contextError(r.ctx, "reading "+r.topic)
			break
		}
		ok, err := r.recordIterator.step()
		switch {
		case ok:
			return err
		case err != nil:
			r.failed = err
		default:
			r.failed = r.advance()
		}
	}
	return r.failed
}

// advance moves to the next delivery, or marks the read as finished.
func (r *Reader) advance() error {
	if r.last {
		r.over = true
		return nil
	}
	r.fetchAhead()
	f := r.ahead[0]
	<-f.done
	r.ahead = r.ahead[1:]
	if f.err != nil {
		return f.err
	}
	if f.d.cursor == r.d.cursor && !f.d.atEnd && f.d.gap == nil {
		// The fetch made no progress, so retrying would loop forever.
		return status.New(status.ProtocolViolation, "broker returned no records of topic %s although the end was not reached", r.topic)
	}
	if r.cfg.reuse {
		wire.Recycle(r.d.payload)
	}
	if err := r.open(&f.d); err != nil {
		return err
	}
	r.fetchAhead()
	return nil
}

// fetchAhead starts prefetching the next deliveries, up to prefetchDepth. The goroutines do not leak if their results
// are never used: they exit when the context is done or the client is closed.
func (r *Reader) fetchAhead() {
	for !r.over && !r.last && len(r.ahead) < prefetchDepth {
		p, cursor := &prefetch{done: make(chan struct{}), final: true}, r.d.cursor
		var previous *prefetch
		if n := len(r.ahead); n > 0 {
			previous = r.ahead[n-1]
		}
		if !r.c.tasks.Go(func() { r.runPrefetch(p, previous, cursor) }) {
			p.err = closedError("client")
			close(p.done)
		}
		r.ahead = append(r.ahead, p)
	}
}

// runPrefetch fetches the delivery that follows previous or, if that is nil, the one at cursor.
func (r *Reader) runPrefetch(p, previous *prefetch, cursor string) {
	defer close(p.done)
	if previous != nil {
		if <-previous.done; previous.final {
			return // the Reader stops at the previous delivery
		}
		cursor = previous.d.cursor
	}
	p.d, p.err = r.c.fetch(withQuotaWait(r.ctx), r.topic, FromCursor(cursor), fetchConfig{filter: r.cfg.filter, maxBytes: readStep})
	if p.err == nil && !p.d.atEnd {
		p.final, p.err = r.pos.reachesEnd(p.d.cursor)
	}
}
