package bench

import (
	"context"
	"encoding/binary"
	"sync"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// watch measures cache watchers: the time to receive the initial snapshot, and then the latency from a put to
// all watchers of that key.
func (r *run) watch(ctx context.Context) error {
	if err := r.fill(ctx); err != nil {
		return err
	}
	r.progressf("joining")
	joined, err := r.join(ctx)
	if err != nil {
		return err
	}
	r.progressf("watching one key")
	deliveries := NewLatencies()
	var seen uint64
	spent, err := r.measureUsage(ctx, func() (err error) {
		seen, err = r.watchOne(ctx, deliveries)
		return err
	})
	if err != nil {
		return err
	}
	r.result.WatchTimes = &WatchTimes{Join: micros(joined)}
	r.result.Latency = "from a put until each watcher receives it"
	r.result.Quantiles = deliveries.Quantiles()
	r.count(seen, r.Duration)
	r.result.Verified = true
	spent()
	return nil
}

// WatchTimes reports the startup cost of a watch.
type WatchTimes struct {
	// Join is the time to receive all existing values.
	Join float64 `json:"retained_join_us"`
}

// fill writes a value for every key of the cache.
func (r *run) fill(ctx context.Context) error {
	r.progressf("writing %d keys", r.Keys)
	p := r.clients[0].NewProducer(r.names[0], client.ProducerMaxBuffered(r.Buffer))
	value := make([]byte, r.Payload)
	for i, key := range r.content.keys {
		valueOf(i, value)
		if err := p.Send(ctx, record.Record{Key: key, Value: value}, nil); err != nil {
			_ = p.Close(ctx)
			return err
		}
	}
	return p.Close(ctx)
}

// valueOf writes the expected value of key i into value.
func valueOf(i int, value []byte) {
	binary.LittleEndian.PutUint64(value, uint64(i))
	fill(value[MinPayload:], uint64(i))
}

// isValueOf reports whether value is the expected value of key i.
func (r *run) isValueOf(i int, value []byte) bool {
	return len(value) == r.Payload && binary.LittleEndian.Uint64(value) == uint64(i) && matchesFill(value[MinPayload:], uint64(i))
}

// join starts a watch and returns how long it takes to receive all existing values.
func (r *run) join(ctx context.Context) (took time.Duration, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began, told := time.Now(), 0
	for change, err := range r.clients[0].Cache(r.names[0]).Watch(ctx, client.WatchConfig{Retained: true}) {
		switch {
		case err != nil:
			return 0, err
		case change.Kind == client.ResyncEnd:
			if took = time.Since(began); told != r.Keys {
				return 0, status.New(status.DataCorrupt, "the watch snapshot has %d keys, want %d", told, r.Keys)
			}
			return took, nil
		case change.Kind == client.ValuePut:
			told++
		}
	}
	return 0, status.New(status.Unavailable, "the watch ended before its snapshot was complete")
}

// watchOne writes one key at the configured rate while all subscribers watch it. It returns the total number of
// deliveries.
func (r *run) watchOne(ctx context.Context, deliveries *Latencies) (seen uint64, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var ready, watching sync.WaitGroup
	sentAt := time.Now()
	total := uint64(r.Rate * r.Duration.Seconds())
	counts := make([]uint64, r.Subscribers)
	for i := range r.Subscribers {
		ready.Add(1)
		watching.Go(func() {
			told := sync.OnceFunc(ready.Done)
			defer told()
			w := client.WatchConfig{Key: r.content.keys[0], Retained: true}
			for change, err := range r.clients[i%len(r.clients)].Cache(r.names[0]).Watch(ctx, w) {
				if err != nil {
					cancel(err)
					return
				}
				if change.Kind == client.ResyncEnd {
					told()
					continue
				}
				if change.Kind != client.ValuePut || len(change.Item.Value) != MinPayload {
					continue // skip the key's initial value, which carries no send time
				}
				deliveries.Add(i, time.Since(sentAt)-time.Duration(binary.LittleEndian.Uint64(change.Item.Value)))
				if counts[i]++; counts[i] == total {
					return
				}
			}
		})
	}
	ready.Wait()
	pace := time.NewTicker(time.Duration(float64(time.Second) / r.Rate))
	defer pace.Stop()
	for range total {
		select {
		case <-pace.C:
		case <-ctx.Done():
			return 0, context.Cause(ctx)
		}
		value := binary.LittleEndian.AppendUint64(nil, uint64(time.Since(sentAt)))
		if _, err := r.clients[0].Cache(r.names[0]).Put(ctx, r.content.keys[0], value); err != nil {
			return 0, err
		}
	}
	watching.Wait()
	for _, n := range counts {
		seen += n
	}
	return seen, context.Cause(ctx)
}
