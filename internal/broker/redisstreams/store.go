// Package redisstreams stores Redis streams in logs with a key index, and reclaims the space of removed entries.
//
// The log is the source of truth: a stream's state is built by replaying the records of its key, so every broker
// arrives at the same state. Brokers coordinate by optimistic concurrency control. A broker runs operations against
// its cached state and appends the resulting events on the condition that the key's version has not changed. If it
// has, the broker rolls the events back, catches up with the log and runs the operations again.
//
// Package redisstream defines the state and the records. The Redis server supplies the operations.
package redisstreams

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/sequencer"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/redisstream"
)

// Broker is what a Store needs from its node. LocalBroker implements it, and tests wrap that.
type Broker interface {
	Now() ident.Timestamp
	Degraded() bool
	Lookup(name string) (*topics.Topic, error)
	ChangesSince(v controlplane.Version) controlplane.Delta
	Served(id ident.TopicID) *topics.Topic
	BatchWrites(f func())
	Produce(req topics.ProduceRequest, done func(leader.Result, error))
	Fetch(ctx context.Context, req logreader.FetchRequest) (logreader.Delivery, error)
	ReadKey(ctx context.Context, q kv.KeyRead) (kv.KeyValue, error)
	TryVersion(topic string, key []byte) (version string, ok bool)
}

// Config configures a Store. Broker is required.
type Config struct {
	Broker Broker
	// Log receives messages for operators. If it is nil, they are discarded.
	Log *slog.Logger
	// Topics lists the topics that hold streams besides each tenant's catalog.RedisStreamTopic. Their groups are
	// protected from retention, but they are never rewritten or trimmed.
	Topics []string
	Limits
}

// Limits holds the memory limits of a Store.
type Limits struct {
	// CacheBytes is the memory for loaded streams. Above it, streams that are not in use are evicted, and rebuilt
	// from the log on demand. The default is 256 MiB.
	CacheBytes int64
	// MaxStreamBytes limits the memory of one stream that cannot be evicted while it is in use: about 80 bytes for
	// each entry and each pending entry. Txn.Full reports when it is reached. The default is 1 GiB.
	MaxStreamBytes int64
}

// Store runs operations on streams and caches their state. It is safe for concurrent use.
type Store struct {
	cfg    Config
	broker Broker
	// ctx is done when the store stops.
	ctx       context.Context
	sequencer sequencer.Concurrent
	followers followers
	// replays limits the number of concurrent log reads that load streams into memory.
	replays *semaphore.Weighted
	// rewrites queues the background jobs that append a stream's contents, or only its consumer groups, to the
	// log again.
	rewrites chan rewriteJob
	guard    topics.RetentionGuard
	// logs holds a *logState for each topic ID that was used.
	logs sync.Map
	// bytes estimates the memory of all cached streams.
	bytes atomic.Int64

	mu     sync.Mutex
	queues map[streamName]*Queue
	// nextEviction is the earliest time to look for streams to evict again, after too few were found.
	nextEviction time.Time
}

type streamName struct{ topic, key string }

// logState is what a Store remembers about a topic.
type logState struct {
	topic *topics.Topic
	// appended estimates the bytes that operations have appended through this broker.
	appended atomic.Uint64
	// changed is set when an event other than a new entry is appended, and cleared when the topic's garbage is
	// estimated.
	changed atomic.Bool
	// guardState is used only by the topic's retention goroutine, and reclaimState only by Run.
	guardState
	reclaimState
}

// New returns a store that works until ctx is done. The caller must also call Run.
func New(ctx context.Context, cfg Config) *Store {
	const maxConcurrentReplays, maxQueuedRewrites = 16, 1024
	cfg.CacheBytes, cfg.MaxStreamBytes = cmp.Or(cfg.CacheBytes, 256<<20), cmp.Or(cfg.MaxStreamBytes, 1<<30)
	cfg.Log = cmp.Or(cfg.Log, slog.New(slog.DiscardHandler))
	s := &Store{
		cfg: cfg, broker: cfg.Broker, ctx: ctx, queues: map[streamName]*Queue{},
		replays: semaphore.NewWeighted(maxConcurrentReplays), rewrites: make(chan rewriteJob, maxQueuedRewrites),
	}
	s.guard = s.saveGroups
	return s
}

// Run rewrites streams and reclaims disk space in the background. It returns when the store has stopped.
func (s *Store) Run() {
	var worker sync.WaitGroup
	worker.Go(s.runRewrites)
	s.runReclaimer()
	worker.Wait()
}

// logOf returns the state of a topic, and protects the topic's groups from retention.
func (s *Store) logOf(t *topics.Topic) *logState {
	l, ok := s.logs.Load(t.ID())
	if !ok {
		l, _ = s.logs.LoadOrStore(t.ID(), &logState{topic: t})
		t.SetRetentionGuard(&s.guard)
	}
	return l.(*logState)
}

// Submit queues o after all earlier operations on its stream. If the queue was idle, Submit returns it, and the
// caller must call its Run or RunOnce. That lets a server start several queues together.
func (s *Store) Submit(topic string, key []byte, o Op) (idle *Queue) {
	q := s.lockQueue(topic, key)
	defer q.mu.Unlock()
	if q.arrived != nil {
		close(q.arrived)
		q.arrived = nil
	}
	if q.waiting = append(q.waiting, o); q.running {
		return nil
	}
	q.running = true
	return q
}

// lockQueue returns the locked queue of a stream, creating it if necessary.
func (s *Store) lockQueue(topic string, key []byte) *Queue {
	s.mu.Lock()
	defer s.mu.Unlock()
	q := s.queues[streamName{topic, string(key)}]
	if q == nil {
		q = &Queue{store: s, topic: topic, key: append([]byte{}, key...)}
		q.chain.queue, q.chain.window.Limits = q, chainLimits
		s.queues[q.name()] = q
	}
	q.mu.Lock()
	return q
}

// funcOp adapts functions to Op.
type funcOp struct {
	run  func(*Txn)
	done func(error)
}

func (o funcOp) Run(t *Txn)             { o.run(t) }
func (o funcOp) Done(_ bool, err error) { o.done(err) }

// start submits o and starts its queue.
func (s *Store) start(topic string, key []byte, o Op) {
	if q := s.Submit(topic, key, o); q != nil {
		go q.Run()
	}
}

// do runs an operation and waits for its result.
func (s *Store) do(topic string, key []byte, run func(*Txn)) error {
	if err := s.ctx.Err(); err != nil {
		return err
	}
	done := make(chan error, 1)
	s.start(topic, key, funcOp{run, func(err error) { done <- err }})
	return <-done
}

// Drop deletes a stream after all earlier operations on it. done must not block.
func (s *Store) Drop(topic string, key []byte, done func(existed bool, err error)) {
	var existed bool
	s.start(topic, key, funcOp{func(t *Txn) {
		if existed = t.Exists; existed {
			t.Emit(redisstream.Drop())
		}
	}, func(err error) { done(existed && err == nil, err) }})
}

// Exists reports whether the key holds a stream. A deleted stream ends with a tombstone, so it is not found.
func (s *Store) Exists(ctx context.Context, topic string, key []byte) (bool, error) {
	v, err := s.broker.ReadKey(ctx, kv.KeyRead{Topic: topic, Key: key})
	return v.Found, err
}
