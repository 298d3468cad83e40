package queues

import (
	"bytes"
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// maxMovedKeys limits one batch of the letterMover, and so the time for which it makes a redrive wait.
const maxMovedKeys = 500

// letterMover brings a queue's dead letters and redriven records to the side store of its first shard (decision 082). It runs on that
// shard after an upgrade, and after the queue has moved or been sharded.
//
// It first makes the new store the current one in all shards. It then raises the fence in each former store, empties it, and removes
// it from the state. A former store holds exactly what is left to do, so the next coordinator needs no record of the progress.
type letterMover struct {
	q      *instance
	shards *shardSet
	// settling is the redriver's lock. Holding it keeps the versions of the dead letters from changing during a redrive.
	settling requestLock
	task     backgroundTask
}

// maintain starts the work, if there is any. The caller must hold q.mu.
func (lm *letterMover) maintain() {
	q := lm.q
	if in := q.state.Letters; q.state.Number == 0 && (in.Current != rq.SideLetterStore(q.own.StoreNumber) || len(in.Former) > 0) {
		lm.task.start(q, "failed to move dead letters to the node of their queue", lm.run)
	}
}

func (lm *letterMover) run(ctx context.Context) error {
	q := lm.q
	err := lm.step(ctx, func(ctx context.Context) error {
		q.mu.Lock()
		q.state.SetLetterStore(rq.SideLetterStore(q.own.StoreNumber))
		q.mu.Unlock()
		return lm.shards.publish(ctx)
	})
	if err != nil {
		return err
	}
	for _, former := range q.letters.stores().Former {
		if err := lm.drain(ctx, former); err != nil {
			return err
		}
		q.mu.Lock()
		q.state.DropLetterStore(former)
		q.own.MarkUnsaved()
		q.mu.Unlock()
	}
	return nil
}

// step runs f while no dead letter is redriven or discarded.
func (lm *letterMover) step(ctx context.Context, f func(context.Context) error) error {
	if err := lm.settling.lock(ctx); err != nil {
		return err
	}
	defer lm.settling.unlock()
	ctx, cancel := context.WithTimeout(ctx, coord.Timeout)
	defer cancel()
	return f(ctx)
}

// drain moves all of the queue's entries out of a former store. Redriven records go first, since a consumer is waiting for them.
func (lm *letterMover) drain(ctx context.Context, former rq.LetterStore) error {
	from, err := lm.q.letters.open(ctx, former)
	if from == nil || err != nil {
		return err
	}
	if err := from.Raise(ctx); err != nil {
		return err
	}
	key, began, moved := lm.q.key, time.Now(), 0
	redriven := append(queuePrefix(key), redrivenKind)
	// The overflow entries of redriven records share their prefix with the markers.
	for _, prefix := range [][]byte{overflowKey(redriven), redriven, overflowKey(letterPrefix(key)), letterPrefix(key)} {
		for after, more := []byte(nil), true; more; more = after != nil {
			err := lm.step(ctx, func(ctx context.Context) error {
				keys, next, err := nextBatch(ctx, from.Store, prefix, after)
				if err != nil {
					return err
				}
				all, err := lm.moveKeys(ctx, *from, keys)
				if all {
					after, moved = next, moved+len(keys)
				} else if after == nil {
					after = prefix // sorts before all keys, so the batch is listed again
				}
				return err
			})
			if err != nil {
				return err
			}
		}
	}
	if moved > 0 {
		lm.q.env.Log.Info("moved dead letters to the node of their queue", "topic", lm.q.topic, "queue", lm.q.name,
			"from", letterStoreName(former), "keys", moved, "took", time.Since(began))
	}
	return nil
}

// nextBatch lists keys of a former store, including reservations. It also returns where to continue, or nil at the end.
func nextBatch(ctx context.Context, store *statestore.Store, prefix, after []byte) (keys [][]byte, next []byte, err error) {
	page, err := store.ScanSizes(ctx, prefix, after, maxMovedKeys)
	size := 0
	for _, v := range page.Items {
		if size += int(v.Size); size > maxMoveBytes && len(keys) > 0 {
			return keys, keys[len(keys)-1], err
		}
		keys = append(keys, v.Key)
	}
	return keys, page.Next, err
}

// moveKeys moves keys from a former store to the current one; see statestore.Move.Keys. The caller must hold lm.settling.
func (lm *letterMover) moveKeys(ctx context.Context, from statestore.Fenced, keys [][]byte) (all bool, err error) {
	q := lm.q
	if len(keys) == 0 {
		return true, nil
	}
	m := statestore.Move{From: from, Rewrite: func(v *kv.KeyValue) []byte {
		if bytes.HasPrefix(v.Key, letterPrefix(q.key)) {
			return withFixedID(v)
		}
		return v.Value
	}}
	err = q.letters.write(ctx, func(current statestore.Fenced) (err error) {
		m.To = current
		all, err = m.Keys(ctx, keys)
		return err
	})
	return all, err
}

// moveNow moves dead letters ahead of their turn, so that one atomic write to the current store can redrive each. It updates their
// versions. The caller must hold lm.settling.
func (lm *letterMover) moveNow(ctx context.Context, letters []*storedLetter) error {
	q := lm.q
	former := q.letters.stores().Former
	if len(former) == 0 {
		return nil
	}
	var keys [][]byte
	for _, l := range letters {
		if keys = append(keys, l.key); l.overflowed {
			keys = append(keys, overflowKey(l.key))
		}
		if l.marker != "" {
			keys = append(keys, q.keys.marker(l.key))
		}
	}
	for _, l := range former {
		from, err := q.letters.open(ctx, l)
		if err != nil {
			return err
		}
		if from == nil {
			continue
		}
		if all, err := lm.moveKeys(ctx, *from, keys); err != nil {
			return err
		} else if !all {
			return errLetterChanged
		}
	}
	for _, l := range letters {
		v, err := q.letters.Get(ctx, l.key)
		if err != nil {
			return err
		}
		if !bytes.HasPrefix(v.Value, l.value) { // the move may have appended the ID
			return errLetterChanged
		}
		l.version = v.Version
	}
	return nil
}

var errLetterChanged = status.New(status.Unavailable, "a dead letter changed during its redrive")
