package bench

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/status"
)

// keyed measures a cache or counter topic: first writes and then reads, each for Duration.
func (r *run) keyed(ctx context.Context) error {
	if err := r.floorBefore(ctx); err != nil {
		return err
	}
	load := KeyedLoad{Settings: r.Settings, Counters: r.shape.name == Counter}
	for _, c := range r.clients {
		load.Stores = append(load.Stores, quireKeys{c.Cache(r.names[0]), c.Counter(r.names[0])})
	}
	r.progressf("writing")
	writes, wrote, err := load.Write(ctx)
	if err != nil {
		return err
	}
	r.progressf("reading and verifying")
	var reads *Latencies
	var read uint64
	spent, err := r.measureUsage(ctx, func() (err error) {
		reads, read, err = load.Read(ctx)
		return err
	})
	if err != nil {
		return err
	}
	r.result.KeyedTimes = NewKeyedTimes(writes, wrote, r.Duration)
	r.result.Latency = "per read"
	r.result.Quantiles = reads.Quantiles()
	r.count(read, r.Duration)
	r.result.Verified = true
	spent()
	return r.floorAfter(ctx)
}

// KeyedTimes reports the write performance of a cache or counter topic.
type KeyedTimes struct {
	Writes          uint64  `json:"writes"`
	WritesPerSecond float64 `json:"writes_per_second"`
	WriteP50        float64 `json:"write_p50_us"`
	WriteP99        float64 `json:"write_p99_us"`
	WriteMax        float64 `json:"write_max_us"`
}

// NewKeyedTimes summarizes n writes that took the given time in total.
func NewKeyedTimes(times *Latencies, n uint64, took time.Duration) *KeyedTimes {
	q := times.Quantiles()
	return &KeyedTimes{Writes: n, WritesPerSecond: float64(n) / took.Seconds(), WriteP50: q.P50, WriteP99: q.P99, WriteMax: q.Max}
}

// KeyStore provides cache and counter operations over one connection. It must be safe for concurrent use.
type KeyStore interface {
	Put(ctx context.Context, key, value []byte) error
	// Get returns nil if the key has no value.
	Get(ctx context.Context, key []byte) ([]byte, error)
	Add(ctx context.Context, key []byte, delta int64) error
	Sum(ctx context.Context, key []byte) (int64, error)
}

// quireKeys implements KeyStore for Quire.
type quireKeys struct {
	cache   *client.Cache
	counter *client.Counter
}

func (k quireKeys) Put(ctx context.Context, key, value []byte) error {
	_, err := k.cache.Put(ctx, key, value)
	return err
}

func (k quireKeys) Get(ctx context.Context, key []byte) ([]byte, error) {
	item, _, err := k.cache.Get(ctx, key)
	return item.Value, err
}

func (k quireKeys) Add(ctx context.Context, key []byte, delta int64) error {
	_, err := k.counter.Add(ctx, key, delta)
	return err
}

func (k quireKeys) Sum(ctx context.Context, key []byte) (int64, error) {
	return k.counter.Get(ctx, key)
}

// KeyedLoad writes and then reads keys, and checks each read against the last write.
type KeyedLoad struct {
	// Settings supplies Keys, Payload, Duration and Seed. Writers and InFlight are the numbers of concurrent
	// writers and readers.
	Settings
	// Counters selects counter operations instead of cache operations.
	Counters bool
	// Stores are assigned to the workers round-robin.
	Stores []KeyStore

	content *Content
	// sent counts each writer's puts. last holds, for each key, the number from which its latest value was
	// generated, or 0 if it has no value. sums holds each counter's expected sum.
	sent []uint64
	last []atomic.Uint64
	sums []atomic.Int64
}

// Write writes keys for Duration, and returns the latencies and the number of writes.
func (l *KeyedLoad) Write(ctx context.Context) (*Latencies, uint64, error) {
	l.content = NewContent(l.Seed, l.Payload, l.Keys, Plan{Workers: l.Writers, Topics: 1})
	l.sent, l.last, l.sums = make([]uint64, l.Writers), make([]atomic.Uint64, l.Keys), make([]atomic.Int64, l.Keys)
	if l.Counters {
		return l.repeat(ctx, l.Writers, l.add)
	}
	return l.repeat(ctx, l.Writers, l.put)
}

// Read reads and verifies the keys for Duration, and returns the latencies and the number of reads. Write must
// be called first.
func (l *KeyedLoad) Read(ctx context.Context) (*Latencies, uint64, error) {
	if l.Counters {
		return l.repeat(ctx, l.InFlight, l.sum)
	}
	return l.repeat(ctx, l.InFlight, l.get)
}

// repeat runs workers that each call the given function in a loop with a random key index, until Duration has
// passed or a call fails.
func (l *KeyedLoad) repeat(
	ctx context.Context, workers int, do func(ctx context.Context, s KeyStore, worker, at int) error,
) (*Latencies, uint64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	times, done := NewLatencies(), atomic.Uint64{}
	var working sync.WaitGroup
	end := time.Now().Add(l.Duration)
	for i := range workers {
		working.Go(func() {
			s, n := l.Stores[i%len(l.Stores)], uint64(0)
			defer func() { done.Add(n) }()
			draw := rand.New(rand.NewPCG(l.Seed, uint64(i)))
			for began := time.Now(); began.Before(end) && ctx.Err() == nil; n++ {
				if err := do(ctx, s, i, draw.IntN(l.Keys)); err != nil {
					cancel(err)
					return
				}
				now := time.Now()
				times.Add(i, now.Sub(began))
				began = now
			}
		})
	}
	working.Wait()
	return times, done.Load(), context.Cause(ctx)
}

// put writes the worker's next value, which encodes its ID. No two writers share a key.
func (l *KeyedLoad) put(ctx context.Context, s KeyStore, worker, _ int) error {
	value := make([]byte, l.Payload)
	id := ID{worker, l.sent[worker]}
	l.sent[worker]++
	key := l.content.Record(id, value)
	if err := s.Put(ctx, key, value); err != nil {
		return err
	}
	x := l.content.scramble(id)
	l.last[l.content.key(worker, x)].Store(x)
	return nil
}

func (l *KeyedLoad) get(ctx context.Context, s KeyStore, _, at int) error {
	value, err := s.Get(ctx, l.content.keys[at])
	if err != nil {
		return err
	}
	want := l.last[at].Load()
	if (value != nil) != (want != 0) || value != nil && !l.content.isValue(value, want) {
		return status.New(status.DataCorrupt, "key %x does not have the last value written", l.content.keys[at])
	}
	return nil
}

func (l *KeyedLoad) add(ctx context.Context, s KeyStore, worker, at int) error {
	delta := int64(worker%7 + 1)
	err := s.Add(ctx, l.content.keys[at], delta)
	if err == nil {
		l.sums[at].Add(delta)
	}
	return err
}

func (l *KeyedLoad) sum(ctx context.Context, s KeyStore, _, at int) error {
	sum, err := s.Sum(ctx, l.content.keys[at])
	if err == nil && sum != l.sums[at].Load() {
		err = status.New(status.DataCorrupt, "counter with key %x has the value %d, but the benchmark's acknowledged increments add up to %d", l.content.keys[at], sum, l.sums[at].Load())
	}
	return err
}
