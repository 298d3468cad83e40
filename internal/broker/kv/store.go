// Package kv implements key-value reads and writes on caches and counters. Any broker can serve them: a
// request is forwarded to the leader of the key's range.
//
// The leader's index maps a key to the location of its newest record. A read looks the key up under the range
// lock, confirms that the broker is still the leader, and then gets the value from an in-memory cache or from
// the log.
package kv

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Store provides key-value access to a broker's topics. It is safe for concurrent use.
type Store struct {
	manager *topics.Manager
	values  valueCache
	// touchSem limits the memory used by concurrent touches.
	touchSem *semaphore.Weighted
}

// New returns a Store that caches up to valueBytes of values in memory.
func New(base *topics.Manager, valueBytes int64) *Store {
	return &Store{manager: base, values: valueCache{limit: valueBytes}, touchSem: semaphore.NewWeighted(maxTouchBytes)}
}

// KeyResult is the result of a successful key write.
type KeyResult struct {
	// Version identifies the key's new value.
	Version string
	// Sum is the counter's value after an add.
	Sum int64
	// Repeated is set if the write was a duplicate. Version and Sum are then those of the first attempt.
	Repeated bool
	// ShortWindow is as in leader.Result.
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

// check returns wrong_topic_type unless the topic is the cache or counter that the request expects.
func (q *KeyRead) check(typ catalog.TopicType) error {
	if q.Sum == (typ == catalog.Counter) && typ != catalog.Log {
		return nil
	}
	return status.New(status.WrongTopicType, "topic %q is a %v topic, which does not support this operation", q.Topic, typ)
}

// checkTopic is like check, but also accepts a log with a key index, where a read returns the key's newest
// record.
func (q *KeyRead) checkTopic(t *catalog.Topic) error {
	if t.Type == catalog.Log && t.Settings.KeyIndex && !q.Sum {
		return nil
	}
	return q.check(t.Type)
}

// KeyValue is a key with its value or sum. A counter that does not exist has the sum 0.
type KeyValue struct {
	Key     []byte
	Found   bool
	Value   []byte
	Sum     int64
	Version string
	// Expiry is zero if the key does not expire.
	Expiry ident.Timestamp
	// Written is the time at which the broker appended the value.
	Written ident.Timestamp
}

// setSum fills in v from the index entry of a counter.
func (v *KeyValue) setSum(f *leader.Found) {
	v.Found, v.Sum, v.Version, v.Expiry = f.Found, f.Sum, f.Version.String(), f.Expiry
}

// ReadKey returns the value or sum of a key. Unless q.By is Stale, it reflects all writes acknowledged before
// the call. The errors are topic_not_found, wrong_topic_type, unavailable, data_corrupt, and canceled if ctx is
// done.
func (k *Store) ReadKey(ctx context.Context, q KeyRead) (KeyValue, error) {
	t, err := k.manager.Lookup(q.Topic)
	if err != nil {
		return KeyValue{}, err
	}
	return k.readKey(ctx, t, q)
}

func (k *Store) readKey(ctx context.Context, t *topics.Topic, q KeyRead) (KeyValue, error) {
	if err := q.checkTopic(t.Info()); err != nil {
		return KeyValue{}, err
	}
	version, err := leader.ParseVersion(q.Version)
	if err != nil {
		return KeyValue{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, topics.LeaderReadTimeout, leader.ErrNoLeader)
	defer cancel()
	for {
		r := t.ActiveRange(keyspace.PositionOf(q.Key))
		var v KeyValue
		var ok bool
		if q.By == topics.Stale {
			if v, ok = k.readStale(r, q.Key, version); ok {
				return v, nil
			}
		}
		if to := r.RemoteLeader(); to.IsZero() {
			v, ok, err = k.readLocal(ctx, r, q.Key, version, q.By)
		} else {
			v, ok, err = k.readRemote(ctx, r, to, &q)
		}
		if ok || err != nil {
			return v, err
		}
		if err := refresh(t); err != nil {
			return KeyValue{}, err
		}
	}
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
	if err != nil || q.Version != "" || q.By != topics.ByLease || q.checkTopic(t.Info()) != nil {
		return KeyValue{}, false
	}
	at := keyspace.PositionOf(q.Key)
	r := t.ActiveRange(at)
	part := lockLeased(r)
	if part == nil {
		return KeyValue{}, false
	}
	defer part.Unlock()
	v := KeyValue{Key: q.Key}
	f := r.FindKey(q.Key, keyindex.Version{})
	switch {
	case f.Tick:
		return v, false
	case r.Keys().Counter.Index != nil:
		v.setSum(&f)
		return v, true
	case !f.Found:
		return v, true
	}
	ok := k.values.get(valueIDOf(t, at, f.Version), &v)
	if ok {
		v.Version = f.Version.String()
	}
	return v, ok
}

// TryVersion returns the version of a key's newest record, or "" if there is none. It returns false if that
// would need the disk or another broker.
func (k *Store) TryVersion(topic string, key []byte) (version string, ok bool) {
	t, err := k.manager.Lookup(topic)
	if err != nil {
		return "", false
	}
	r := t.ActiveRange(keyspace.PositionOf(key))
	part := lockLeased(r)
	if part == nil {
		return "", false
	}
	defer part.Unlock()
	f := r.FindKey(key, keyindex.Version{})
	if !f.Found {
		return "", !f.Tick
	}
	return f.Version.String(), !f.Tick
}

// readStale reads a key from the local follower index. It returns false if that is not possible.
func (k *Store) readStale(r *topics.Range, key []byte, version keyindex.Version) (v KeyValue, ok bool) {
	v.Key = key
	f, counts, ok := r.FindStale(key, version)
	switch {
	case !ok:
		return v, false
	case counts:
		if !f.Tick { // Tick means that the counter has expired
			v.setSum(&f)
		}
		return v, true
	case !f.Found || f.Tick:
		return v, true
	}
	v.Found = true
	list, err := r.BatchAt(f.Place)
	if err == nil {
		defer list.Release()
		err = v.read(list, f.Place)
	}
	return v, err == nil
}

// readLocal reads a key of a locally led range. It returns false if the read must be retried, for example
// because this process is not the leader.
func (k *Store) readLocal(ctx context.Context, r *topics.Range, key []byte, version keyindex.Version, by topics.Freshness) (KeyValue, bool, error) {
	v := KeyValue{Key: key}
	part, err := r.LockForRead(ctx)
	if part == nil || err != nil {
		return v, false, err
	}
	f, counts := r.FindKey(key, version), r.Keys().Counter.Index != nil
	switch {
	case by == topics.Stale:
		// The index holds committed writes only, so a leader that has lost its majority can still use it.
		part.FlushAndUnlock()
		if f.Tick {
			return v, true, nil // expired by this broker's clock
		}
	case f.Tick:
		return v, false, r.TickAndWait(ctx, part.FlushAndUnlock)
	default:
		if current, err := r.ConfirmReadAndUnlock(ctx, part, by); !current || err != nil {
			return v, false, err
		}
	}
	switch {
	case counts:
		v.setSum(&f)
		return v, true, nil
	case !f.Found:
		return v, true, nil
	}
	id := valueIDOf(r.Topic(), keyspace.PositionOf(key), f.Version)
	if version.Epoch == 0 && r.Topic().Info().Type == catalog.Cache && k.values.get(id, &v) {
		v.Version = f.Version.String()
		return v, true, nil
	}
	v.Found = true
	if err = k.recordAt(ctx, r.Topic(), f.Place, &v); errors.Is(err, logreader.ErrCompacted) {
		r.ForgetTrimmed()
		return v, false, nil
	}
	if err == nil && v.Found && version.Epoch == 0 {
		k.values.put(id, &v)
	}
	return v, true, err
}
