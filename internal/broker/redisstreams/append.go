package redisstreams

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/redisstream"
	"github.com/quirelog/quire/record"
)

// append writes events to the log on the condition that the stream has not changed. On success it commits them in
// the state and wakes blocked readers if necessary. On failure it rolls the state back.
func (q *Queue) append(events []redisstream.Event) error {
	version := q.history.Version.String()
	last, err := q.produce(events, keyindex.Condition{IfAbsent: version == "", IfVersion: version})
	if err != nil {
		q.state.Rollback()
		return err
	}
	q.state.Commit()
	wakes, onlyEntries := false, true
	for i := range events {
		e, at := &events[i], keyindex.Version{Epoch: last.Epoch, Offset: last.Offset - ident.Offset(len(events)-1-i)}
		q.state.Appended(e, at)
		q.history.Add(e, at)
		wakes, onlyEntries = wakes || e.Wakes(), onlyEntries && e.Name == ""
	}
	q.log.appended.Add(uint64(sizeOf(events) + len(events)*len(q.key)))
	if !onlyEntries {
		q.log.changed.Store(true)
	}
	if wakes {
		q.wakeReaders()
	}
	return nil
}

// produce appends events as one idempotent batch and returns the version of the last.
func (q *Queue) produce(events []redisstream.Event, condition keyindex.Condition) (keyindex.Version, error) {
	s := q.store
	as := s.sequencer.Next(len(events))
	defer s.sequencer.Done(as.ID, as.First)
	b := batch.Acquire(batch.Options{Producer: as})
	defer b.Release()
	now := time.Now()
	for i := range events {
		r := events[i].Record(q.key, now)
		if i == len(events)-1 && !r.Deleted {
			if base := q.history.BaseAfter(events); base != (keyindex.Version{}) && s.mayRewrite(q.log.topic) {
				r.Headers = append(r.Headers, record.Header{Key: redisstream.BaseHeader, Value: []byte(base.String())})
			}
		}
		if err := b.AddSequenced(&r, as.First+uint64(i)); err != nil {
			return keyindex.Version{}, leader.InvalidBatch(err)
		}
	}
	type response struct {
		version keyindex.Version
		err     error
	}
	done := make(chan response, 1)
	s.broker.BatchWrites(func() {
		accepted := new(atomic.Bool)
		s.broker.Produce(topics.ProduceRequest{Topic: q.topic, Batch: b.Finish(), Priority: q.priorityOf(events), If: condition, Accepted: accepted},
			func(res leader.Result, err error) { done <- response{res.Version, err} })
		for _, o := range q.appending {
			if ordered, ok := o.(OrderedOp); ok && accepted.Load() {
				ordered.Accepted()
			}
		}
	})
	res := <-done
	return res.version, res.err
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
	if q.store.broker.Level().Has(feature.RedisStreamRewrites) && q.state.Exists {
		q.servedTurn, _ = q.produce([]redisstream.Event{redisstream.Turn()}, keyindex.Condition{})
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
