package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
)

// FindStreams looks up keys in the topic that stores Redis streams, to find out which of them may hold a
// stream. Like Keys.ReadBatch, it may finish asynchronously, but it returns no values and charges no quota. The
// keys must belong to commands that have passed the permission and quota check. Any command on a key reveals
// its type, so no further permission is needed.
func (r *Redis) FindStreams(b *ReadBatch) (finished bool) {
	for i := range b.Keys {
		b.Keys[i].NoValue = true
	}
	return r.s.readBatch(b)
}

// Inspect determines the type of a key that has a record in the stream topic. The first result is true if the
// key holds a stream. The second is true instead if a string with the same key exists and takes precedence over
// the stream. The caller sets noString if it already knows that there is no such string.
func (r *Redis) Inspect(ctx context.Context, at *RedisKey, noString bool) (stream, hidden bool, err error) {
	return r.store.inspect(ctx, at, noString)
}

func (st *RedisStore) inspect(ctx context.Context, at *RedisKey, noString bool) (stream, hidden bool, err error) {
	if stream, err = st.streams.Exists(ctx, at.Streams, at.Key); !stream || noString {
		return stream, false, err
	}
	v, err := st.backend.Keys.ReadKey(ctx, KeyRead{Topic: at.Strings, Key: at.Key})
	return !v.Found, v.Found, err
}

// DropStream deletes a Redis stream because a command such as DEL or SET deletes or replaces its key. That
// command must have passed the permission and quota check. The done callback must not block.
func (r *Redis) DropStream(at *RedisKey, done func(existed bool, err error)) {
	if err := r.require(MayWrite, cmp.Or(at.Strings, at.Streams)); err != nil {
		done(false, err)
		return
	}
	r.store.streams.Drop(at.Streams, at.Key, done)
}

// Walk calls f with each page of the keys that q selects, without their values, until f returns false. f also
// receives the position of the next page, which is nil for the last one. The client's quota can slow the walk
// down but never aborts it.
func (r *Redis) Walk(ctx context.Context, q KeyScan, f func(page []KeyValue, next []byte) bool) error {
	if err := r.require(MayRead, q.Topic); err != nil {
		return err
	}
	return r.walk(ctx, q, func(page []KeyValue, next []byte) bool {
		r.s.chargeKeys(page)
		more := f(page, next) && next != nil
		if more {
			r.s.meter.Wait(ctx, Read)
		}
		return more
	})
}

func (r *Redis) walk(ctx context.Context, q KeyScan, f func(page []KeyValue, next []byte) bool) error {
	for q.KeysOnly = true; ; {
		page, err := r.s.backend.Keys.ScanKeys(ctx, q)
		if err != nil {
			return err
		}
		if !f(slices.DeleteFunc(page.Items, func(v KeyValue) bool { return !v.Found }), page.Next) || page.Next == nil {
			return nil
		}
		q.After = page.Next
	}
}

// KeyCount is the size of a database. TTLMillis is the sum of the remaining lifetimes of the expiring keys.
type KeyCount struct {
	Keys, Expiring int64
	TTLMillis      float64
}

// MayCountKeys reports whether the client has the permissions for CountKeys.
func (r *Redis) MayCountKeys() bool {
	return r.s.allows(MayRead, r.Topics.Strings) && r.s.allows(MayRead, r.Topics.Streams)
}

// CountKeys counts the keys of the database. It must visit every key, because the index keeps expired keys
// until they are compacted. Like other metadata requests, it is not charged to the quota.
func (r *Redis) CountKeys(ctx context.Context) (n KeyCount, err error) {
	now := r.store.Now()
	for _, topic := range []string{r.Topics.Strings, r.Topics.Streams} {
		if err := r.require(MayRead, topic); err != nil {
			return n, err
		}
		if err := r.walk(ctx, KeyScan{Topic: topic}, func(page []KeyValue, _ []byte) bool {
			n.Keys += int64(len(page))
			for i := range page {
				if expiry := page[i].Expiry; expiry != 0 {
					n.Expiring++
					n.TTLMillis += float64(max(expiry-now, 0)) / 1000
				}
			}
			return true
		}); err != nil {
			return n, err
		}
	}
	return n, nil
}

// Flush deletes all strings and streams individually, and calls deleted with the result for each key. It stops after
// the first page of keys with a failure. Keys that are written meanwhile may survive.
func (r *Redis) Flush(ctx context.Context, deleted func(error)) error {
	failed := false
	for _, topic := range []string{r.Topics.Strings, r.Topics.Streams} {
		if err := r.require(MayWrite, topic); err != nil {
			return err
		}
		err := r.walk(ctx, KeyScan{Topic: topic}, func(page []KeyValue, _ []byte) bool {
			if len(page) > 0 {
				r.s.meter.Wait(ctx, Free)
			}
			results := r.deleteKeys(topic, page)
			for range page {
				err := <-results
				failed = failed || err != nil
				deleted(err)
			}
			return !failed
		})
		if err != nil || failed {
			return err
		}
	}
	return nil
}

// deleteKeys starts deleting keys, and returns a channel that receives one result for each.
func (r *Redis) deleteKeys(topic string, page []KeyValue) <-chan error {
	results, deletes := make(chan error, len(page)), kv.WriteBatch{Topic: topic}
	for i := range page {
		key := page[i].Key
		if r.s.meter.CountWrite(1, len(key)); topic == r.Topics.Streams {
			r.store.streams.Drop(topic, key, func(_ bool, err error) { results <- err })
		} else {
			deletes.Ops = append(deletes.Ops, KeyWrite{Topic: topic, Key: key, Change: KeyDelete})
		}
	}
	if len(deletes.Ops) > 0 {
		deletes.Done = func() {
			for i := range deletes.Outcomes {
				results <- deletes.Outcomes[i].Err
			}
		}
		r.s.backend.Keys.WriteKeys(&deletes)
	}
	return results
}
