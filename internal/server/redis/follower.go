package redis

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
)

// followers detects writes through other brokers and protocols to the streams on which readers are blocked. It
// runs one goroutine for each topic that has such streams. The zero value is ready to use.
type followers struct {
	mu     sync.Mutex
	topics map[string]*follower
}

// follower tails one topic. streams holds the watched streams by key and is guarded by followers.mu.
type follower struct {
	streams map[string]*streamKey
	stop    context.CancelFunc
}

// followInterval is how long a follower pauses after reading only records of unwatched streams. Without the
// pause, each write to such a stream would cost a fetch.
const followInterval = 10 * time.Millisecond

// add refreshes k whenever its stream has new records, until remove is called.
func (all *followers) add(k *streamKey) (remove func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	f := all.topics[k.topic]
	if f == nil {
		ctx, stop := context.WithCancel(k.all.serving)
		f = &follower{streams: map[string]*streamKey{}, stop: stop}
		if all.topics == nil {
			all.topics = map[string]*follower{}
		}
		all.topics[k.topic] = f
		go all.follow(ctx, f, k.all.broker, k.topic)
	}
	f.streams[string(k.key)] = k
	return func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		if delete(f.streams, string(k.key)); len(f.streams) == 0 {
			f.stop()
			delete(all.topics, k.topic)
		}
	}
}

func (all *followers) follow(ctx context.Context, f *follower, b Broker, topic string) {
	end := logreader.Start{Kind: logreader.StartEnd}
	logreader.Tail(ctx, b.Fetch, topic, end, func() logreader.Start { return end }, func(d *logreader.Delivery, missed bool) {
		changed := all.changedStreams(f, d, missed)
		for _, k := range changed {
			k.refresh()
		}
		if len(changed) == 0 && d.AtEnd {
			tasks.Pause(ctx, followInterval)
		}
	})
}

// changedStreams returns the watched streams that have records in d, or all of them if records may have been
// missed.
func (all *followers) changedStreams(f *follower, d *logreader.Delivery, missed bool) []*streamKey {
	changed := map[*streamKey]struct{}{}
	var r batch.Reader
	err := d.Each(&r, func(v *batch.View, _ int) error {
		all.mu.Lock()
		defer all.mu.Unlock()
		if k := f.streams[string(v.Key)]; k != nil {
			changed[k] = struct{}{}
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

// watch returns a channel that receives a value when one of the streams may have new entries. The caller must
// call unwatch.
func (s *database) watch(keys [][]byte) (woken <-chan struct{}, unwatch func()) {
	wake := make(chan struct{}, 1)
	watched := make([]*streamKey, len(keys))
	for i, key := range keys {
		at := s.locate(key)
		for watched[i] == nil || !watched[i].addReader(wake) {
			watched[i] = s.streams.getOrCreate(at.streams, at.key)
		}
	}
	return wake, func() {
		for _, k := range watched {
			k.removeReader(wake)
		}
	}
}

// addReader registers a blocked reader. It returns false if the stream has been evicted.
func (k *streamKey) addReader(wake chan<- struct{}) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.evicted {
		return false
	}
	if k.readers == nil {
		k.readers, k.unfollow = map[chan<- struct{}]struct{}{}, k.all.followers.add(k)
	}
	k.readers[wake] = struct{}{}
	return true
}

func (k *streamKey) removeReader(wake chan<- struct{}) {
	k.mu.Lock()
	delete(k.readers, wake)
	last := k.readers != nil && len(k.readers) == 0
	if last {
		k.unfollow()
		k.readers, k.unfollow = nil, nil
	}
	k.mu.Unlock()
	if last {
		k.all.accountAndEvict(k)
	}
}

// wakeReaders wakes all readers that are blocked on the stream.
func (k *streamKey) wakeReaders() {
	k.mu.Lock()
	defer k.mu.Unlock()
	for wake := range k.readers {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// refresh queues an empty operation, which brings the state up to date with the log.
func (k *streamKey) refresh() {
	k.all.submit(k.topic, k.key, &streamOp{run: func(*streamTxn) {}, out: &reply{}, anyType: true})
}
