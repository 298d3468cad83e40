package client

import (
	"context"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/quirelog/quire/record"
)

// GapError reports that a reader missed records. It is not fatal: reading continues after the gap.
type GapError struct{ Gap }

func (e *GapError) Error() string { return e.String() }

// Subscription receives the records of a topic as they are written. Create one with [Client.Subscribe], iterate
// over [Subscription.All], and close it when done.
type Subscription struct {
	c     *Client
	topic string
	cfg   subscribeConfig
	// valuesFrom, if not empty, makes the broker report the removal of any records after that cursor as a gap.
	valuesFrom string
	// ctx is the caller's context, kept to distinguish its cancellation from a call to Close. Blocking
	// operations use a derived context, which is canceled in both cases.
	ctx     context.Context
	open    context.Context
	end     context.CancelFunc
	close   sync.Once
	unwatch func() bool // unregisters the AfterFunc on ctx
	link    *link
	release func() // releases the subscription's slot on link

	// busy is set while an iteration runs. The fields after it belong to the iterating goroutine, except for
	// the position, which has its own lock.
	busy atomic.Bool
	recordIterator
	resume string // the cursor after the last delivery dequeued
	owed   credit
	retry  retryState
	failed error // the error that ended the subscription

	mu     sync.Mutex
	stream *stream // the stream on the current connection, or nil
}

// Subscribe starts streaming the topic's records from the given position. ctx applies to the whole lifetime of
// the subscription. The broker sends ahead as far as the [SubscribeWindow] allows. If the connection fails, the
// subscription resumes on a new one without losing or duplicating records.
//
// Subscribe fails immediately if the topic does not exist or the cursor belongs to another topic.
func (c *Client) Subscribe(
	ctx context.Context, topic string, from From, opts ...SubscribeOption,
) (*Subscription, error) {
	cfg := subscribeConfig{records: DefaultWindowRecords, bytes: DefaultWindowBytes}
	for _, opt := range opts {
		opt.setSubscribe(&cfg)
	}
	if err := cfg.check(); err != nil {
		return nil, err
	}
	// Resolve the start position to a cursor first, so that FromEnd means the end as of this call even if the
	// connection fails before the first record.
	d, err := c.fetch(ctx, topic, from, fetchConfig{maxRecords: 1, maxBytes: 1, withValuesFrom: cfg.mirror})
	if err != nil {
		return nil, err
	}
	s := &Subscription{
		c: c, topic: topic, cfg: cfg, ctx: ctx, valuesFrom: d.valuesFrom,
		resume:         d.begin(),
		recordIterator: recordIterator{walker: walker{topic: topic}},
	}
	s.open, s.end = context.WithCancel(ctx)
	// Discard the records of the initial fetch, because the stream delivers them again. Keep any gap that the
	// fetch reported, because the stream starts after it.
	s.pos.jump(from.cursor)
	s.setDelivery(&delivery{cursor: s.resume, gap: d.gap})
	s.link, s.release = c.longPolls.acquire()
	if s.stream, err = s.subscribe(); err != nil {
		s.end()
		s.release()
		return nil, err
	}
	s.unwatch = context.AfterFunc(ctx, s.shutdown)
	return s, nil
}

// begin returns the cursor before the delivery's first record.
func (d *delivery) begin() string {
	if d.start != "" {
		return d.start
	}
	return d.cursor
}

// All returns an iterator that yields records as they arrive, until the subscription is closed. If records are
// missing, it yields a [*GapError] and continues. Any other error ends the iteration. If the caller breaks out
// of the loop, the next iteration resumes at the same position. Only one iteration may run at a time.
func (s *Subscription) All() iter.Seq2[record.Record, error] {
	return func(yield func(record.Record, error) bool) {
		if !s.busy.CompareAndSwap(false, true) {
			yield(record.Record{}, invalid("another iteration of this subscription is already running"))
			return
		}
		defer s.busy.Store(false)
		for {
			err := s.next()
			if err == errEnd {
				return
			}
			if !s.yieldTo(yield, err) || s.failed != nil {
				return
			}
		}
	}
}

// Cursor returns the position after the last record yielded. It may be called concurrently with the iteration.
func (s *Subscription) Cursor() string { return s.pos.cursor() }

// Version returns the version of the last record yielded, or "" before the first. For a subscription to a
// single [FilterKey], it can be passed to [IfVersion].
func (s *Subscription) Version() string { return s.pos.version() }

// Close stops the subscription and ends any running iteration. Further calls do nothing.
func (s *Subscription) Close() error {
	s.shutdown()
	s.unwatch()
	return nil
}

func (s *Subscription) shutdown() {
	s.close.Do(func() {
		s.end()
		s.release()
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.stream != nil {
			s.stream.cancel()
		}
	})
}

// next advances to the next record. It returns a [*GapError] for a gap, and errEnd after Close. Any other error is
// final and is stored in s.failed.
func (s *Subscription) next() error {
	for s.failed == nil {
		if s.ended() {
			if s.ctx.Err() == nil {
				return errEnd
			}
			return s.fail(contextError(s.ctx, "reading "+s.topic))
		}
		ok, err := s.recordIterator.step()
		switch {
		case ok && err != nil:
			// A gap is not a record, so it does not count against the flow-control window.
			return err
		case ok:
			s.consumed(credit{records: 1})
			return nil
		case err != nil:
			return s.fail(err)
		}
		if err := s.advance(); err != nil && !s.ended() {
			return s.fail(err)
		}
	}
	return s.failed
}

func (s *Subscription) ended() bool { return s.open.Err() != nil }

// fail records err and closes the subscription.
func (s *Subscription) fail(err error) error {
	s.failed = err
	_ = s.Close()
	return err
}

// advance waits for the next delivery and makes it the current one.
func (s *Subscription) advance() error {
	d, err := s.nextDelivery()
	if err != nil || d == nil {
		return err
	}
	s.setDelivery(d)
	s.resume = d.cursor
	return nil
}
