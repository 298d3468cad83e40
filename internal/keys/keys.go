// Package keys reads and writes the keys of caches and counters: their values and sums, wherever the
// leader of a key's range is.
package keys

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/stream"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/status"
)

// Keys are those of a broker's topics. They are safe for concurrent use.
type Keys struct {
	base   *topics.Base
	values values
	// touching is the room for values that are written again.
	touching *semaphore.Weighted
}

// New reads and writes keys, and keeps values of so many bytes in memory.
func New(base *topics.Base, valueBytes int64) *Keys {
	return &Keys{base: base, values: values{limit: valueBytes}, touching: semaphore.NewWeighted(touchBytes)}
}

// KeyResult is the answer to a change of a key that was made.
type KeyResult struct {
	// Version names the new value of the key.
	Version string
	// Sum includes the delta of an add.
	Sum int64
	// Repeated is set if the write was a duplicate. Version and Sum are then those of the first attempt.
	Repeated bool
	// ShortWindow is as in leader.Result.
	ShortWindow time.Duration
}

// KeyRead asks for the value or the sum of a key.
type KeyRead struct {
	Topic string
	Key   []byte
	// Version, if not empty, asks for that value of a cache, as long as it is there.
	Version string
	// Sum asks for the sum of a counter, and not for the value of a cache.
	Sum bool
	// By is how much the answer may be relied on.
	By topics.Freshness
}

// check refuses a read that is not of the topic's type.
func (q *KeyRead) check(typ catalog.TopicType) error {
	if q.Sum == (typ == catalog.Counter) && typ != catalog.Log {
		return nil
	}
	return status.New(status.WrongTopicType, "topic %q is of type %v", q.Topic, typ)
}

// checkTopic refuses a read that the topic does not answer. A log that finds its keys tells the newest record of one.
func (q *KeyRead) checkTopic(t *catalog.Topic) error {
	if t.Type == catalog.Log && t.Settings.KeyIndex && !q.Sum {
		return nil
	}
	return q.check(t.Type)
}

// KeyValue is a key with its value, or its sum. That of a counter which is not there is zero.
type KeyValue struct {
	Key     []byte
	Found   bool
	Value   []byte
	Sum     int64
	Version string
	// Expiry is zero for none.
	Expiry ident.Timestamp
	// Written is when the value was, by the broker's clock.
	Written ident.Timestamp
}

// count takes the sum of a counter.
func (v *KeyValue) count(f *leader.Found) {
	v.Found, v.Sum, v.Version, v.Expiry = f.Found, f.Sum, f.Version.String(), f.Expiry
}

// ReadKey gives the value of a key, or its sum, as of all that was acknowledged before the
// call. The errors are topic_not_found, wrong_topic_type, unavailable, data_corrupt, and
// canceled when ctx ends.
func (k *Keys) ReadKey(ctx context.Context, q KeyRead) (KeyValue, error) {
	t, err := k.base.Lookup(q.Topic)
	if err != nil {
		return KeyValue{}, err
	}
	return k.readKey(ctx, t, q)
}

func (k *Keys) readKey(ctx context.Context, t *topics.Topic, q KeyRead) (KeyValue, error) {
	if err := q.checkTopic(t.Info()); err != nil {
		return KeyValue{}, err
	}
	version, err := leader.ParseVersion(q.Version)
	if err != nil {
		return KeyValue{}, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, topics.CurrentLimit, leader.ErrNoLeader)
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
		if to := r.Elsewhere(); to.IsZero() {
			v, ok, err = k.readHere(ctx, r, q.Key, version, q.By)
		} else {
			v, ok, err = k.readThere(ctx, r, to, &q)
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

// ReadKeyNow answers ReadKey if that needs neither another broker nor the disk.
func (k *Keys) ReadKeyNow(q KeyRead) (KeyValue, bool) {
	t, err := k.base.Lookup(q.Topic)
	if err != nil || q.Version != "" || q.By != topics.ByLease || q.checkTopic(t.Info()) != nil {
		return KeyValue{}, false
	}
	at := keyspace.PositionOf(q.Key)
	r := t.ActiveRange(at)
	part := lockLeased(r)
	if part == nil {
		return KeyValue{}, false
	}
	defer part.Leave()
	v := KeyValue{Key: q.Key}
	f := r.FindKey(q.Key, keytable.Version{})
	switch {
	case f.Tick:
		return v, false
	case r.Keys().Counter.Index != nil:
		v.count(&f)
		return v, true
	case !f.Found:
		return v, true
	}
	ok := k.values.get(valueOf(t, at, f.Version), &v)
	if ok {
		v.Version = f.Version.String()
	}
	return v, ok
}

// VersionNow is the version of the newest record of a key, empty if there is none, if that needs neither another broker
// nor the disk.
func (k *Keys) VersionNow(topic string, key []byte) (version string, ok bool) {
	t, err := k.base.Lookup(topic)
	if err != nil {
		return "", false
	}
	r := t.ActiveRange(keyspace.PositionOf(key))
	part := lockLeased(r)
	if part == nil {
		return "", false
	}
	defer part.Leave()
	f := r.FindKey(key, keytable.Version{})
	if !f.Found {
		return "", !f.Tick
	}
	return f.Version.String(), !f.Tick
}

// readStale reads a key as far as this store knows it, without asking anybody else.
func (k *Keys) readStale(r *topics.Range, key []byte, version keytable.Version) (v KeyValue, ok bool) {
	v.Key = key
	f, counts, ok := r.FindStale(key, version)
	switch {
	case !ok:
		return v, false
	case counts:
		if !f.Tick { // else it has expired by now
			v.count(&f)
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

// readHere reads a key here. It says false if this process does not lead the range, or
// not any more.
func (k *Keys) readHere(ctx context.Context, r *topics.Range, key []byte, version keytable.Version, by topics.Freshness) (KeyValue, bool, error) {
	v := KeyValue{Key: key}
	part, err := r.Reading(ctx)
	if part == nil || err != nil {
		return v, false, err
	}
	f, counts := r.FindKey(key, version), r.Keys().Counter.Index != nil
	switch {
	case by == topics.Stale:
		// The index holds committed writes only, so a leader that has lost its majority can still use it.
		part.Unlock()
		if f.Tick {
			return v, true, nil // expired by this broker's clock
		}
	case f.Tick:
		return v, false, r.TickAndWait(ctx, part.Unlock)
	default:
		if current, err := r.Vouch(ctx, part, by); !current || err != nil {
			return v, false, err
		}
	}
	switch {
	case counts:
		v.count(&f)
		return v, true, nil
	case !f.Found:
		return v, true, nil
	}
	id := valueOf(r.Topic(), keyspace.PositionOf(key), f.Version)
	if version.Epoch == 0 && r.Topic().Info().Type == catalog.Cache && k.values.get(id, &v) {
		v.Version = f.Version.String()
		return v, true, nil
	}
	v.Found = true
	if err = k.recordAt(ctx, r.Topic(), f.Place, &v); errors.Is(err, stream.ErrCompacted) {
		r.ForgetTrimmed()
		return v, false, nil
	}
	if err == nil && v.Found && version.Epoch == 0 {
		k.values.put(id, &v)
	}
	return v, true, err
}
