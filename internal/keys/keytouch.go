package keys

import (
	"context"

	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/topics"
	"github.com/quirelog/quire/status"
)

// The value of a cache and its expiry are one record. To change the expiry alone, the value is
// written again, if nobody else has written the key meanwhile: whoever reads the log, a released
// broker or client as well, sees a put like any other.

// touchBytes bounds the values that are written again at the same time.
const touchBytes = 64 << 20

// touch gives the value of a key another expiry.
func (k *Keys) touch(t *topics.Topic, w leader.KeyWrite, done func(KeyResult, error)) {
	k.base.SpawnOr(func() {
		ctx, cancel := context.WithTimeoutCause(k.base.Context(), topics.CurrentLimit, leader.ErrNoLeader)
		defer cancel()
		size, room := int64(t.Info().Settings.MaxValueBytes), k.touching
		if room.Acquire(ctx, size) != nil {
			done(KeyResult{}, status.New(status.Overloaded, "too many values are written again"))
			return
		}
		defer room.Release(size)
		done(k.writeAgain(ctx, t, w))
	}, func() { done(KeyResult{}, membership.ErrClosed) })
}

// writeAgain writes the value that a key has until nobody was faster.
func (k *Keys) writeAgain(ctx context.Context, t *topics.Topic, w leader.KeyWrite) (KeyResult, error) {
	for {
		v, err := k.readKey(ctx, t, KeyRead{Key: w.Key})
		switch {
		case err != nil:
			return KeyResult{}, err
		case !v.Found:
			return KeyResult{}, status.New(status.KeyNotFound, "key %q has no value", w.Key)
		}
		put := w
		put.Change, put.Value = leader.KeyPut, v.Value
		if w.IfVersion == "" {
			put.IfVersion = v.Version // else the range recognizes a repetition, or refuses
		}
		res, err := k.writeAndWait(t, put)
		switch {
		case status.CodeOf(err) != status.ConditionFailed || w.IfVersion != "":
			return res, err
		case ctx.Err() != nil:
			return res, status.New(status.Overloaded, "the value of key %q changes all the time", w.Key)
		}
	}
}

func (k *Keys) writeAndWait(t *topics.Topic, w leader.KeyWrite) (res KeyResult, err error) {
	done := make(chan struct{})
	k.writeKey(t, w, true, func(r KeyResult, e error) {
		res, err = r, e
		close(done)
	})
	<-done
	return res, err
}
