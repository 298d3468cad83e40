package queues

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// letterEraser deletes the erased records that a queue stores under keys of their own: its dead letters and its inbox. It runs on the
// first shard, once no shard writes such records any more; see keyEraser.
type letterEraser struct {
	q       *instance
	inbox   *inbox
	counter *letterCounter
	// settling is the redriver's lock. Holding it keeps the entries from moving to another key or store.
	settling requestLock
}

func (le *letterEraser) erase(ctx context.Context, erased *erasedKeys) error {
	q := le.q
	if err := le.settling.lock(ctx); err != nil {
		return err
	}
	defer le.settling.unlock()
	if err := q.letters.each(ctx, func(store statestore.Fenced) error { return store.Raise(ctx) }); err != nil {
		return err
	}
	letters, redriven := letterPrefix(q.key), append(queuePrefix(q.key), redrivenKind)
	if err := le.deleteLetters(ctx, erased); err != nil {
		return err
	}
	if _, err := le.deleteRecords(ctx, q.letters, redriven, erased, keyOfJob); err != nil {
		return err
	}
	err := q.letters.each(ctx, func(store statestore.Fenced) error {
		return cmp.Or(le.deleteOrphans(ctx, store, q.letters, letters), le.deleteOrphans(ctx, store, q.letters, redriven))
	})
	if err != nil {
		return err
	}
	return le.deleteDelayed(ctx, erased)
}

func (le *letterEraser) deleteLetters(ctx context.Context, erased *erasedKeys) error {
	q := le.q
	n, err := le.deleteRecords(ctx, q.letters, letterPrefix(q.key), erased, keyOfLetter)
	if n == 0 && err == nil {
		return nil
	}
	le.counter.invalidate()
	return q.saveAfter(ctx, func() error {
		q.state.DeadSettled(n)
		return err
	})
}

// deleteDelayed covers the delayed jobs of older releases.
func (le *letterEraser) deleteDelayed(ctx context.Context, erased *erasedKeys) error {
	if exists, err := le.inbox.open(ctx, false); exists == nil || err != nil {
		return err
	}
	store, err := le.q.openStore(ctx, delayedTopic)
	if err == nil {
		err = store.Raise(ctx)
	}
	if err == nil {
		_, err = le.deleteRecords(ctx, store, queuePrefix(le.q.key), erased, keyOfJob)
	}
	if err != nil {
		return err
	}
	return le.deleteOrphans(ctx, store, store, queuePrefix(le.q.key))
}

// keyOfLetter and keyOfJob return the key of a stored record, or nil if the value is something else.
func keyOfLetter(stored []byte) []byte {
	var letter quirev1.DeadLetter
	_ = decodeStored(stored, &letter) // the damage may be after the key
	return letter.Record.GetKey()
}

func keyOfJob(stored []byte) []byte {
	var r quirev1.QueueRecord
	_ = decodeStored(stored, &r)
	return r.Key
}

// deleteRecords deletes the erased records with a prefix, and returns their number.
func (le *letterEraser) deleteRecords(
	ctx context.Context, store recordStore, prefix []byte, erased *erasedKeys, keyOf func(stored []byte) []byte,
) (deleted uint64, _ error) {
	for list := (statestore.Pages{Store: store, Prefix: prefix}); ; {
		items, more, err := list.Next(ctx, statestore.MaxPageKeys)
		if err != nil {
			return deleted, err
		}
		items = slices.DeleteFunc(items, func(v kv.KeyValue) bool { return !erased.has(placeOf(v.Key), keyOf(v.Value)) })
		var keys [][]byte
		for _, v := range items {
			keys = append(keys, overflowKey(v.Key), le.q.keys.marker(v.Key), v.Key)
		}
		if err := store.Delete(ctx, keys...); err != nil {
			return deleted, err
		}
		if deleted += uint64(len(items)); !more {
			return deleted, nil
		}
	}
}

// deleteOrphans deletes the overflow values in a store whose main entries are not in all. An interrupted write leaves them behind, and
// nothing shows which key they belong to.
func (le *letterEraser) deleteOrphans(ctx context.Context, store statestore.Fenced, all recordStore, prefix []byte) error {
	for after := []byte(nil); ; {
		keys, next, err := store.ScanKeys(ctx, overflowKey(prefix), after)
		for i := 0; err == nil && i < len(keys); i++ {
			if !bytes.HasPrefix(keys[i], le.q.keys.markerPrefix()) {
				err = le.deleteIfOrphan(ctx, store, all, keys[i][len(overflowKey(nil)):])
			}
		}
		if after = next; err != nil || next == nil {
			return err
		}
	}
}

// deleteIfOrphan deletes the overflow value of a main key, unless that exists or is about to be written. A stored state lists a job as
// dying from before its value is written until after its letter is, hence the order of the reads.
func (le *letterEraser) deleteIfOrphan(ctx context.Context, store statestore.Fenced, all recordStore, key []byte) error {
	if main, err := all.Get(ctx, key); err != nil || main.Found {
		return err
	}
	value, err := store.Get(ctx, overflowKey(key))
	if err != nil || !value.Found {
		return err
	}
	if dying, err := le.isDying(ctx, placeOf(key)); err != nil || dying {
		return err
	}
	if main, err := all.Get(ctx, key); err != nil || main.Found {
		return err
	}
	deletion := leader.KeyWrite{Key: overflowKey(key), Change: leader.KeyDelete, Condition: keyindex.Condition{IfVersion: value.Version}}
	if err := store.Apply(ctx, []leader.KeyWrite{deletion})[0]; status.CodeOf(err) != status.ConditionFailed {
		return err
	}
	return nil
}

// isDying reports whether the stored state of any shard is about to dead-letter the record at p.
func (le *letterEraser) isDying(ctx context.Context, p keyindex.Place) (bool, error) {
	q := le.q
	l, err := q.svc.dir.LookUp(ctx, q.key)
	if err != nil || l.State() == nil {
		return false, err
	}
	parts, err := q.svc.storedParts(ctx, q.key, l.State())
	return slices.ContainsFunc(parts, func(s *rq.State) bool { return s.IsDying(p) }), err
}
