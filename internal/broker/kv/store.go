// Package kv implements key-value reads and writes on caches, counters and logs with a key index. Any broker can serve
// them: a request is forwarded to the leader of the key's range.
//
// Writes are batches of operations that the leader evaluates in order (write.go, leader.KeyBatch). The leader's
// index maps a key to the location of its newest record. A read looks its keys up under the range lock, confirms
// that the broker is still the leader, and gets the values from an in-memory cache or from the log (read.go).
// Concurrent requests for a range are combined (queues.go, writequeue.go, readqueue.go).
package kv

import (
	"bytes"
	"context"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Store provides key-value access to a broker's topics. It is safe for concurrent use.
type Store struct {
	manager *topics.Manager
	rpc     *rpc.Endpoint
	values  *Values
	queues  *Queues
	held    heldReads
}

// New returns a Store for the topics of base, whose Config must refer to the same values and queues.
func New(base *topics.Manager, values *Values, queues *Queues) *Store {
	k := &Store{manager: base, rpc: base.RPC(), values: values, queues: queues}
	k.registerHandlers()
	return k
}

// KeyResult is the result of a successful key write.
type KeyResult struct {
	// Version identifies the key's new value.
	Version string
	// Sum is the counter's value after an add.
	Sum int64
	// Repeated is set if the write was a duplicate. Version and Sum then describe the original write.
	Repeated bool
	// Stored is the size of the key and value that were appended.
	Stored int
	// ShortWindow is the effective deduplication window if the range had to evict message IDs early, and
	// otherwise zero.
	ShortWindow time.Duration
}

// KeyRead is a request for the value of a cache key or the sum of a counter.
type KeyRead struct {
	Topic string
	Key   []byte
	// Version, if not empty, selects that version of a cache key, provided that it is still in the log.
	Version string
	// Sum must be set if and only if the topic is a counter.
	Sum bool
	// By is the consistency level of the read.
	By topics.Freshness
}

// checkTopic returns wrong_topic_type unless the topic has the values or sums that the request expects.
func (q *KeyRead) checkTopic(t *catalog.Topic) error {
	if t.ReadByKey() && q.Sum == (t.Type == catalog.Counter) {
		return nil
	}
	return status.New(status.WrongTopicType, "topic %q is a %v topic, which does not support this operation", q.Topic, t.Type)
}

// KeyValue is a key with its value or sum. A counter that does not exist has the sum 0.
type KeyValue struct {
	Key   []byte
	Found bool
	Value []byte
	Sum   int64
	// Version identifies the value. For a deleted or expired key of a log, it identifies the newest record, unless the
	// read is stale.
	Version string
	// Expiry is zero if the key does not expire.
	Expiry ident.Timestamp
	// Written is the time at which the broker appended the value.
	Written ident.Timestamp
	// Size is the approximate size of the stored record. Only a KeysOnly scan sets it.
	Size uint32
}

func keyValueOf(key []byte, v *cache.Value) KeyValue {
	return KeyValue{Key: key, Found: v.Found, Value: v.Bytes, Sum: v.Sum, Version: v.Version.String(), Expiry: v.Expiry, Written: v.Written}
}

// state converts v to a cache.Value.
func (v *KeyValue) state() cache.Value {
	// A broker generated this version, so it always parses.
	version, _ := keyindex.ParseVersion(v.Version)
	return cache.Value{Found: v.Found, Version: version, Bytes: v.Value, Sum: v.Sum, Expiry: v.Expiry, Written: v.Written}
}

// ReadKey returns the value or sum of a key. Unless q.By is Stale, it reflects all writes acknowledged before
// the call. The errors are topic_not_found, wrong_topic_type, unavailable, data_corrupt, and canceled if ctx is
// done.
func (k *Store) ReadKey(ctx context.Context, q KeyRead) (KeyValue, error) {
	t, err := k.topicForRead(q.Topic)
	if err != nil {
		return KeyValue{}, err
	}
	return k.readKey(ctx, t, q)
}

func (k *Store) readKey(ctx context.Context, t *topics.Topic, q KeyRead) (KeyValue, error) {
	v, err := k.readOne(ctx, t, &q)
	return keyValueOf(q.Key, &v), err
}

// StartReadKey is the asynchronous form of ReadKey. done is called exactly once, possibly before StartReadKey
// returns, and must not block. q.Key must not be modified until then.
func (k *Store) StartReadKey(q KeyRead, done func(KeyValue, error)) {
	var b *ReadBatch
	t, err := k.manager.Lookup(q.Topic)
	if err == nil {
		b, err = k.batchOf(t, &q)
	}
	if err != nil {
		done(KeyValue{}, err)
		return
	}
	b.Done = func() { done(keyValueOf(b.Keys[0].Key, &b.Keys[0].Value), b.Keys[0].Err) }
	if k.readMemory(b) {
		b.Done()
	} else {
		k.continueRead(b)
	}
}

// batchOf validates a read and returns it as a batch of one key.
func (k *Store) batchOf(t *topics.Topic, q *KeyRead) (*ReadBatch, error) {
	if err := q.checkTopic(t.Info()); err != nil {
		return nil, err
	}
	version, err := leader.ParseVersion(q.Version)
	if err != nil {
		return nil, err
	}
	b := &ReadBatch{Keys: []Lookup{{Key: q.Key}}, By: q.By, version: version, written: true, began: k.manager.Elapsed()}
	b.reset(t)
	return b, nil
}

// readOne reads a batch of one key and waits for it.
func (k *Store) readOne(ctx context.Context, t *topics.Topic, q *KeyRead) (cache.Value, error) {
	b, err := k.batchOf(t, q)
	if err != nil {
		return cache.Value{}, err
	}
	if !k.readMemory(b) {
		done := make(chan struct{})
		b.Keys[0].Key, b.Done = bytes.Clone(q.Key), func() { close(done) } // the read may outlive this call
		k.continueRead(b)
		select {
		case <-done:
		case <-ctx.Done():
			return cache.Value{}, topics.WaitError(ctx)
		}
	}
	return b.Keys[0].Value, b.Keys[0].Err
}

// refresh reloads a topic's ranges before a read is retried. It fails if the topic was deleted meanwhile.
func refresh(t *topics.Topic) error {
	if t.Refresh(); t.Gone() {
		return status.New(status.TopicNotFound, "topic %q was deleted", t.Name())
	}
	return nil
}

// TryReadKey is the fast path of ReadKey. It returns false if the read would need the disk or another broker.
func (k *Store) TryReadKey(q KeyRead) (KeyValue, bool) {
	t, err := k.manager.Lookup(q.Topic)
	if err != nil || q.Version != "" || q.checkTopic(t.Info()) != nil {
		return KeyValue{}, false
	}
	b := ReadBatch{Keys: []Lookup{{Key: q.Key}}, By: q.By, written: true}
	b.reset(t)
	ok := k.readMemory(&b)
	return keyValueOf(q.Key, &b.Keys[0].Value), ok
}

// TryVersion returns the version of a key's newest record, or "" if there is none. It returns false if that
// would need another broker.
func (k *Store) TryVersion(topic string, key []byte) (version string, ok bool) {
	t, err := k.manager.Lookup(topic)
	if err != nil {
		return "", false
	}
	b := ReadBatch{Keys: []Lookup{{Key: key, NoValue: true}}}
	b.reset(t)
	ok = k.readMemory(&b)
	return b.Keys[0].Version.String(), ok
}
