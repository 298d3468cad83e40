package redisstreams

import (
	"context"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// Op is an operation on one stream.
type Op interface {
	// Run reads the stream and emits events. It may be called several times, and only the last call counts.
	Run(t *Txn)
	// Done is called once and must not block. If err is nil, the last Run took effect, and changed reports whether
	// it emitted events. Otherwise the operation had no effect, unless the code of err means an unknown outcome.
	Done(changed bool, err error)
}

// Txn is the context in which an operation runs. It is valid only during Op.Run.
type Txn struct {
	*redisstream.Stream
	// Now is the current Unix time in milliseconds.
	Now int64
	// Fault fails the operation and discards its events.
	Fault error

	ctx          context.Context
	queue        *Queue
	events       []redisstream.Event
	emittedBytes int
	// window caches the entry fields that were last read from the log, keyed by record version. windowEnd is
	// the highest version in it.
	window    map[keyindex.Version][]byte
	windowEnd keyindex.Version
}

// Context returns a context that is done when the operation times out.
func (t *Txn) Context() context.Context { return t.ctx }

// Topic returns the name of the stream's topic.
func (t *Txn) Topic() string { return t.queue.topic }

// Key returns the stream's key, which the caller must not modify.
func (t *Txn) Key() []byte { return t.queue.key }

// Commands returns the Redis commands on the stream, which emit their events to t.
func (t *Txn) Commands() redisstream.Commands {
	return redisstream.Commands{Stream: t.Stream, Writer: t, Now: t.Now}
}

// Emit applies an event to the state and queues it to be appended to the log.
func (t *Txn) Emit(e redisstream.Event) {
	t.Apply(&e, keyindex.Version{})
	t.events = append(t.events, e)
	t.emittedBytes += len(t.queue.key) + e.Size()
}

// EmittedBytes estimates the stored size of the events that were emitted so far, also by earlier operations.
func (t *Txn) EmittedBytes() int { return t.emittedBytes }

// Full reports whether the stream has reached Limits.MaxStreamBytes, and returns that limit. Operations that would
// make a full stream grow must be rejected.
func (t *Txn) Full() (limit int64, full bool) {
	limit = t.queue.store.cfg.MaxStreamBytes
	return limit, t.queue.size >= limit && t.IndexSize() >= limit
}

var errOutdated = status.New(status.Unavailable, "cannot read the stream's entries: they were trimmed from the topic that stores them")

// Fields returns the encoded fields of an entry, reading them from the log if they were evicted. On failure it sets
// t.Fault and returns nil.
func (t *Txn) Fields(e *redisstream.Entry) []byte {
	if e.Fields != nil {
		return e.Fields
	}
	if t.window[e.At] == nil && t.Fault == nil {
		t.Fault = t.readWindow(e.At)
	}
	return t.window[e.At]
}

// readWindow fills t.window with the fields of consecutive entries, starting at the given version. It reads
// ahead further each time, as long as the operation keeps moving forward.
func (t *Txn) readWindow(at keyindex.Version) error {
	const maxWindowEntries = 4096
	q, records := t.queue, 1
	if at.Compare(t.windowEnd) > 0 {
		records = min(1+4*len(t.window), maxWindowEntries)
	}
	t.window = map[keyindex.Version][]byte{}
	_, err := q.fetch(t.ctx, logreader.StartAtVersion(q.key, at), records, func(r *record.Record, version keyindex.Version) error {
		if e, ok := redisstream.Decode(r, r.AppendTime); ok && e.Fields != nil {
			t.window[version], t.windowEnd = e.Fields, version
		}
		return nil
	})
	if err == nil && t.window[at] == nil || status.CodeOf(err) == status.CursorInvalid {
		return errOutdated
	}
	return err
}
