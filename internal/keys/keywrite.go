package keys

import (
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/topics"
)

// WriteKey changes a key. It never blocks: done is called once, perhaps before it
// returns, and must be quick. The errors are those of Produce, and wrong_topic_type,
// condition_failed when a condition does not hold or a sum would leave 64 bits, and
// key_not_found of a touch, all of which change nothing. w.Number is not read once done was called.
func (k *Keys) WriteKey(w leader.KeyWrite, done func(KeyResult, error)) {
	t, err := k.base.Lookup(w.Topic)
	if err != nil {
		done(KeyResult{}, err)
		return
	}
	k.writeKey(t, w, true, done)
}

// writeKey is WriteKey of a topic. With cached a value that is put stays in memory.
func (k *Keys) writeKey(t *topics.Topic, w leader.KeyWrite, cached bool, done func(KeyResult, error)) {
	info := t.Info()
	err := w.Check(info.Type, &info.Settings)
	if what := w.NeedsLevel2(info.Type); err == nil && what != "" {
		err = k.base.Needs(2, what)
	}
	switch {
	case err != nil:
		done(KeyResult{}, err)
	case w.Change == leader.KeyTouch && info.Type == catalog.Cache:
		k.touch(t, w, done)
	case cached && w.Change == leader.KeyPut && w.TTL == 0 && !w.KeepTTL: // only the leader knows when a value expires
		key, value := w.Key, w.Value
		t.AppendFenced(w.Append(k.base.Elapsed(), func(res leader.Result, err error) {
			if err == nil && !res.Repeated { // what was written is often read next
				k.values.put(valueOf(t, keyspace.PositionOf(key), res.Version), &KeyValue{Value: value, Written: res.AppendTime})
			}
			done(resultOf(&res), err)
		}))
	default:
		t.AppendFenced(w.Append(k.base.Elapsed(), func(res leader.Result, err error) { done(resultOf(&res), err) }))
	}
}

func resultOf(res *leader.Result) KeyResult {
	return KeyResult{Version: res.Version.String(), Sum: res.Sum, Repeated: res.Repeated, ShortWindow: res.ShortWindow}
}
