package statestore

import (
	"cmp"
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// A Move transfers a queue's keys between two stores while other goroutines and brokers use them. No key is lost, and none that was
// deleted comes back, provided that every read and every deletion goes to From first and to To afterwards.
type Move struct {
	From, To Fenced
	// Rewrite returns the value to store for an entry, whose version is about to change.
	Rewrite func(*kv.KeyValue) []byte
}

// readConcurrency limits the reads that a Move has in flight in one store.
const readConcurrency = 32

// Keys moves the given keys, and reports false if a concurrent write has made it skip some. If both stores have a key, the value
// in To remains. It tries only once. An error or a crash may leave a key in both stores.
//
// A key is deleted from From only after it has been written to To, on condition that To's entry has not changed since before the
// source was read. A deletion that this read misses therefore either makes the write fail or removes its result.
func (m *Move) Keys(ctx context.Context, keys [][]byte) (all bool, err error) {
	since, err := m.To.nextVersion(m.To.fence.key)
	if err != nil {
		return false, err
	}
	targets, err := m.To.readTargets(ctx, keys)
	if err != nil {
		return false, err
	}
	sources, err := m.From.readEach(ctx, keys)
	if err != nil {
		return false, err
	}
	copies := make([][]leader.KeyWrite, len(keys))
	for i := range keys {
		copies[i] = m.copy(&sources[i], &targets[i], since)
	}
	errs := m.To.Apply(ctx, copies...)
	var deletions [][]leader.KeyWrite
	for i, key := range keys {
		if errs[i] == nil && sources[i].Found {
			deletions = append(deletions, []leader.KeyWrite{{Key: key, Change: leader.KeyDelete, Condition: keyindex.Condition{IfVersion: sources[i].Version}}})
		}
	}
	all = true
	for _, e := range append(errs, m.From.Apply(ctx, deletions...)...) {
		if all = all && e == nil; status.CodeOf(e) != status.ConditionFailed {
			err = cmp.Or(err, e)
		}
	}
	return all, err
}

// copy returns the operations that give a key its value in To, or delete it if neither store has one. since is a version of To from
// before both were read.
func (m *Move) copy(source, target *kv.KeyValue, since string) []leader.KeyWrite {
	unchanged := untouchedSince(target.Key, since)
	if target.Found {
		unchanged.Condition = keyindex.Condition{IfVersion: target.Version}
	}
	for _, v := range []*kv.KeyValue{target, source} {
		if v.Found && !isReservation(v.Value) {
			return []leader.KeyWrite{unchanged, {Key: v.Key, Value: m.Rewrite(v)}}
		}
	}
	return []leader.KeyWrite{unchanged, {Key: target.Key, Change: leader.KeyDelete}}
}

// readEach returns the stored values of keys, including reservations.
func (s *Store) readEach(ctx context.Context, keys [][]byte) ([]kv.KeyValue, error) {
	values := make([]kv.KeyValue, len(keys))
	var reading errgroup.Group
	reading.SetLimit(readConcurrency)
	for i, key := range keys {
		reading.Go(func() (err error) {
			values[i], err = s.keys.Value(ctx, key)
			values[i].Key = key
			return err
		})
	}
	return values, reading.Wait()
}
