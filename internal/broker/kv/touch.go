package kv

import (
	"context"

	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// A cache stores a value and its expiry in one record. A touch, which changes only the expiry, therefore reads
// the value and writes it again with a compare-and-set. Readers of the log, including older brokers and
// clients, see an ordinary put.

// maxTouchBytes limits the total size of the values that concurrent touches may hold.
const maxTouchBytes = 64 << 20

// touch changes the expiry of a cache key asynchronously.
func (k *Store) touch(t *topics.Topic, w leader.KeyWrite, done func(KeyResult, error)) {
	k.manager.SpawnOr(func() {
		ctx, cancel := context.WithTimeoutCause(k.manager.Context(), topics.LeaderReadTimeout, leader.ErrNoLeader)
		defer cancel()
		size, room := int64(t.Info().Settings.MaxValueBytes), k.touchSem
		if room.Acquire(ctx, size) != nil {
			done(KeyResult{}, status.New(status.Overloaded, "too many concurrent TTL updates"))
			return
		}
		defer room.Release(size)
		done(k.rewriteValue(ctx, t, w))
	}, func() { done(KeyResult{}, membership.ErrClosed) })
}

// rewriteValue writes the key's current value again with the new expiry. If a concurrent write intervenes, it
// retries, unless the caller specified a version.
func (k *Store) rewriteValue(ctx context.Context, t *topics.Topic, w leader.KeyWrite) (KeyResult, error) {
	for {
		v, err := k.readKey(ctx, t, KeyRead{Key: w.Key})
		switch {
		case err != nil:
			return KeyResult{}, err
		case !v.Found:
			return KeyResult{}, status.New(status.KeyNotFound, "key %q not found", w.Key)
		}
		put := w
		put.Change, put.Value = leader.KeyPut, v.Value
		if w.IfVersion == "" {
			put.IfVersion = v.Version // a caller's own version is left for the leader to deduplicate or reject
		}
		res, err := k.writeAndWait(t, put)
		switch {
		case status.CodeOf(err) != status.ConditionFailed || w.IfVersion != "":
			return res, err
		case ctx.Err() != nil:
			return res, status.New(status.Overloaded, "cannot update the TTL of key %q: its value keeps changing", w.Key)
		}
	}
}

func (k *Store) writeAndWait(t *topics.Topic, w leader.KeyWrite) (res KeyResult, err error) {
	done := make(chan struct{})
	k.writeKey(t, w, true, func(r KeyResult, e error) {
		res, err = r, e
		close(done)
	})
	<-done
	return res, err
}
