package redisstreams

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/inflight"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
)

// link is one batch of a stream's events, and the operations that have emitted them.
type link struct {
	ops     []Op
	results []result
	events  []redisstream.Event
	// before is the stream's state without the events.
	before redisstream.Savepoint
	// number makes the batch idempotent. It stays reserved until the outcome is final.
	number  *batch.Producer
	request inflight.Request
	// done receives the response to each call of send. version is that of the last event, once they are committed.
	done    chan response
	version keyindex.Version
}

type response struct {
	version keyindex.Version
	err     error
}

// lastSequence returns the sequence number of the last event.
func (l *link) lastSequence() uint64 { return l.number.First + uint64(len(l.events)) - 1 }

// record adds a committed batch to the stream's history.
func (q *Queue) record(l *link) {
	for i := range l.events {
		e, at := &l.events[i], keyindex.Version{Epoch: l.version.Epoch, Offset: l.version.Offset - ident.Offset(len(l.events)-1-i)}
		q.state.Appended(e, at)
		q.history.Add(e, at)
	}
	q.log.appended.Add(uint64(sizeOf(l.events) + len(l.events)*len(q.key)))
	if slices.ContainsFunc(l.events, isNotEntry) {
		q.log.changed.Store(true)
	}
}

// ifVersion returns the condition that the stream's newest record has a version, or that it has no record.
func ifVersion(v keyindex.Version) topics.ProduceRequest {
	version := v.String()
	return topics.ProduceRequest{If: keyindex.Condition{IfAbsent: version == "", IfVersion: version}}
}

// send starts appending a batch. req holds only the condition.
func (q *Queue) send(l *link, req topics.ProduceRequest) {
	s, events, as := q.store, l.events, l.number
	b := batch.Acquire(batch.Options{Producer: as})
	defer b.Release()
	l.done = make(chan response, 1)
	now := time.Now()
	for i := range events {
		r := events[i].Record(q.key, now)
		if i == len(events)-1 && !r.Deleted {
			if base := q.history.BaseAfter(events); base != (keyindex.Version{}) && q.log.topic.Info().RewritesStreams() {
				r.Headers = append(r.Headers, record.Header{Key: redisstream.BaseHeader, Value: []byte(base.String())})
			}
		}
		if err := b.AddSequenced(&r, as.First+uint64(i)); err != nil {
			l.done <- response{err: leader.InvalidBatch(err)}
			return
		}
	}
	req.Topic, req.Batch, req.Priority, req.Accepted = q.topic, b.Finish(), q.priorityOf(events), new(atomic.Bool)
	done := l.done
	s.broker.BatchWrites(func() {
		s.broker.Produce(req, func(res leader.Result, err error) { done <- response{res.Version, err} })
		for _, o := range l.ops {
			if ordered, ok := o.(OrderedOp); ok && req.Accepted.Load() {
				ordered.Accepted()
			}
		}
	})
}

// priorityOf returns how much of a full disk's reserve an append of events may use. Creating a group or a consumer frees nothing,
// but may be needed to work off a backlog.
func (q *Queue) priorityOf(events []redisstream.Event) batch.Priority {
	lowest := batch.Freeing
	for i := range events {
		switch e := &events[i]; {
		case e.Name == "":
			return batch.Ordinary
		case !e.Consumes():
			lowest = batch.Incidental
		}
	}
	if q.rewriting {
		return max(lowest, batch.Compacting)
	}
	return lowest
}

// Appends to a stream are conditional, so a broker that writes continuously can starve one that must first
// catch up with the log. After maxLostRaces consecutive conflicts, the starved broker unconditionally appends a
// redisstream.Turn event. That event makes the other brokers' next append fail. They then pause until the
// stream changes again, or for at most maxYieldTime.
const (
	maxLostRaces = 2
	maxYieldTime = 500 * time.Millisecond
)

// requestTurn asks the other brokers to let this one append next. Errors are ignored: the broker then simply
// competes for the next append as before.
func (q *Queue) requestTurn() {
	if q.state.Exists {
		l := &link{events: []redisstream.Event{redisstream.Turn()}, number: q.store.sequencer.Next(1)}
		defer q.store.sequencer.Done(l.number.ID, l.number.First)
		q.send(l, topics.ProduceRequest{})
		q.servedTurn = (<-l.done).version
	}
}

// mustYield reports whether another broker has asked to append next.
func (q *Queue) mustYield() bool { return q.history.Waiting && q.history.Version != q.servedTurn }

// yield waits, for at most maxYieldTime, until the broker that asked to append next has done so.
func (q *Queue) yield(ctx context.Context) {
	const minPause, maxPause = 200 * time.Microsecond, 10 * time.Millisecond
	q.servedTurn = q.history.Version
	for began := time.Now(); time.Since(began) < maxYieldTime; {
		tasks.Pause(ctx, min(minPause+time.Since(began)/4, maxPause))
		if _, current, _ := q.current(ctx); !current {
			return
		}
	}
}
