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
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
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
	tail(ctx, b, topic, end, func() logreader.Start { return end }, func(d *logreader.Delivery, missed bool) {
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

// tail calls deliver with the records of a topic until ctx is done, and retries after every error. If the topic
// is deleted or the cursor becomes invalid, it continues at restart. missed is set if the delivery does not
// continue the previous one; the deletion itself is reported as an empty delivery.
func tail(ctx context.Context, b Broker, topic string, from logreader.Start, restart func() logreader.Start,
	deliver func(d *logreader.Delivery, missed bool),
) {
	for ctx.Err() == nil {
		req := logreader.FetchRequest{Topic: topic, Start: from}
		continues := from.Kind == logreader.StartCursor
		if continues {
			req.Wait = logreader.MaxWait
		}
		d, err := b.Fetch(ctx, req)
		if err == nil {
			from = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
			deliver(&d, !continues || d.Gap != nil)
			d.Release()
			continue
		}
		switch status.CodeOf(err) {
		case status.TopicNotFound, status.CursorTopicGone, status.CursorInvalid:
			if from = restart(); continues {
				deliver(&logreader.Delivery{}, true)
			}
		}
		tasks.Pause(ctx, leader.RetryInterval)
	}
}
