package kv

import (
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
)

// WriteKey writes a key without waiting for the result. done is called exactly once, possibly before WriteKey
// returns, and must not block. w.Number is not accessed after done has been called.
//
// In addition to the errors of Produce, it can fail with wrong_topic_type, with condition_failed if a condition
// does not hold, with sum_overflow if a sum would overflow int64, and with key_not_found for a touch. These
// errors leave the key unchanged.
func (k *Store) WriteKey(w leader.KeyWrite, done func(KeyResult, error)) {
	t, err := k.manager.Lookup(w.Topic)
	if err != nil {
		done(KeyResult{}, err)
		return
	}
	k.writeKey(t, w, true, done)
}

// writeKey implements WriteKey. If cached is set, a value without an expiry is also added to the value cache.
func (k *Store) writeKey(t *topics.Topic, w leader.KeyWrite, cached bool, done func(KeyResult, error)) {
	info := t.Info()
	err := w.Check(info.Type, &info.Settings)
	if what := w.NeedsLevel2(info.Type); err == nil && what != "" {
		err = k.manager.RequireFeatureLevel(2, what)
	}
	switch {
	case err != nil:
		done(KeyResult{}, err)
	case w.Change == leader.KeyTouch && info.Type == catalog.Cache:
		k.touch(t, w, done)
	case cached && w.Change == leader.KeyPut && w.TTL == 0 && !w.KeepTTL: // only the leader knows when a value expires
		key, value := w.Key, w.Value
		t.AppendFenced(w.Append(k.manager.Elapsed(), func(res leader.Result, err error) {
			if err == nil && !res.Duplicate { // a value is often read soon after it is written
				k.values.put(valueIDOf(t, keyspace.PositionOf(key), res.Version), &KeyValue{Value: value, Written: res.AppendTime})
			}
			done(resultOf(&res), err)
		}))
	default:
		t.AppendFenced(w.Append(k.manager.Elapsed(), func(res leader.Result, err error) { done(resultOf(&res), err) }))
	}
}

func resultOf(res *leader.Result) KeyResult {
	return KeyResult{Version: res.Version.String(), Sum: res.Sum, Repeated: res.Duplicate, ShortWindow: res.ShortWindow}
}
