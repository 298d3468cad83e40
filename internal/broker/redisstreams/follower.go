package redisstreams

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/backoff"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
)

// followers tails the log for streams that have blocked readers, to detect writes made through other brokers or
// protocols. It runs one goroutine for each topic that has such streams. The zero value is ready to use.
type followers struct {
	mu     sync.Mutex
	topics map[string]*follower
}

// follower tails one topic. streams holds the watched streams by key and is guarded by followers.mu.
type follower struct {
	streams map[string]*Queue
	stop    context.CancelFunc
}

// maxFollowPause limits how long a follower pauses after reading only records of unwatched streams. Without a
// pause, each write to such a stream would cost a fetch. The pause grows with each such delivery in a row, so
// that readers of active streams are not delayed.
const maxFollowPause = 40 * time.Millisecond

// add refreshes q whenever its stream has new records, until remove is called.
func (all *followers) add(q *Queue) (remove func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	f := all.topics[q.topic]
	if f == nil {
		ctx, stop := context.WithCancel(q.store.ctx)
		f = &follower{streams: map[string]*Queue{}, stop: stop}
		if all.topics == nil {
			all.topics = map[string]*follower{}
		}
		all.topics[q.topic] = f
		go all.follow(ctx, f, q.store.broker, q.topic)
	}
	f.streams[string(q.key)] = q
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if delete(f.streams, string(q.key)); len(f.streams) == 0 {
			f.stop()
			delete(all.topics, q.topic)
		}
	}
}

func (all *followers) follow(ctx context.Context, f *follower, b Broker, topic string) {
	end, pause := logreader.Start{Kind: logreader.StartEnd}, time.Duration(0)
	logreader.Tail(ctx, b.Fetch, topic, end, func() logreader.Start { return end }, func(d *logreader.Delivery, missed bool) {
		changed := all.changedStreams(f, d, missed)
		for _, q := range changed {
			q.refresh()
		}
		if len(changed) > 0 {
			pause = 0
		} else if d.AtEnd {
			pause = backoff.Policy{Min: time.Millisecond, Max: maxFollowPause}.Next(pause)
			tasks.Pause(ctx, pause)
		}
	}, func() {
		if !b.Degraded() {
			return // another broker could do no better
		}
		// Blocked readers read their streams again, and get an error if those are unavailable.
		for _, q := range all.changedStreams(f, &logreader.Delivery{}, true) {
			q.wakeReaders()
		}
	})
}

// changedStreams returns the watched streams that have records in d, or all of them if records may have been
// missed.
func (all *followers) changedStreams(f *follower, d *logreader.Delivery, missed bool) []*Queue {
	changed := map[*Queue]struct{}{}
	var r batch.Reader
	err := d.Each(&r, func(v *batch.View, _ int) error {
		all.mu.Lock()
		defer all.mu.Unlock()
		if q := f.streams[string(v.Key)]; q != nil {
			changed[q] = struct{}{}
		}
		return nil
	})
	if missed || err != nil {
		all.mu.Lock()
		defer all.mu.Unlock()
		return slices.Collect(maps.Values(f.streams))
	}
	return slices.Collect(maps.Keys(changed))
}

// Watch sends to wake, without blocking, whenever the stream may have new entries, until unwatch is called.
func (s *Store) Watch(topic string, key []byte, wake chan<- struct{}) (unwatch func()) {
	q := s.lockQueue(topic, key)
	defer q.mu.Unlock()
	if len(q.readers) == 0 {
		q.readers, q.unfollow = map[chan<- struct{}]struct{}{}, s.followers.add(q)
	}
	q.readers[wake] = struct{}{}
	return func() {
		q.mu.Lock()
		delete(q.readers, wake)
		last := q.readers != nil && len(q.readers) == 0
		if last {
			q.unfollow()
			q.readers, q.unfollow = nil, nil
		}
		q.mu.Unlock()
		if last {
			s.release(q)
		}
	}
}

// wakeReaders wakes all readers that are blocked on the stream.
func (q *Queue) wakeReaders() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for wake := range q.readers {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// refresh queues an empty operation, which brings the state up to date with the log.
func (q *Queue) refresh() {
	q.store.start(q.topic, q.key, funcOp{func(*Txn) {}, func(error) {}})
}
