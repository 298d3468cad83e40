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

// A Move transfers keys between two stores while other goroutines and brokers use them. No key is lost, and none that was deleted
// comes back, provided that every read and every deletion goes to From first and to To afterwards.
type Move struct {
	From, To *Store
	// Confirm must return an error unless the caller is still responsible for the keys.
	Confirm func(context.Context) error
	// Rewrite returns the value to store for an entry, whose version is about to change.
	Rewrite func(*kv.KeyValue) []byte
}

// readConcurrency limits the reads that a Move has in flight in one store.
const readConcurrency = 32

// Keys moves the given keys, and reports false if a concurrent write has made it skip some. If both stores have a key, the value
// in To remains. It tries only once. An error or a crash may leave a key in both stores.
//
// The steps are those of WriteFenced, and the source is read between them. A deletion that this read misses therefore reaches
// To after the reservation, and either makes the write fail or removes its result.
//
// A value that To has already is written again. That changes its version, and so defeats the delayed deletion of an earlier
// Move in the opposite direction.
func (m *Move) Keys(ctx context.Context, keys [][]byte) (all bool, err error) {
	targets, err := m.To.reserve(ctx, keys)
	if err != nil {
		return false, err
	}
	sources, err := m.From.readEach(ctx, keys)
	if err == nil {
		err = m.Confirm(ctx)
	}
	if err != nil {
		return false, err
	}
	writes := make([]leader.KeyWrite, len(keys))
	for i, key := range keys {
		writes[i] = leader.KeyWrite{Key: key, Condition: keyindex.Condition{IfVersion: targets[i].Version}}
		switch {
		case !IsReservation(targets[i].Value):
			writes[i].Value = m.Rewrite(&targets[i])
		case sources[i].Found && !IsReservation(sources[i].Value):
			writes[i].Value = m.Rewrite(&sources[i])
		default:
			writes[i].Change = leader.KeyDelete
		}
	}
	_, errs := m.To.writeEach(writes)
	var deletions []leader.KeyWrite
	for i, key := range keys {
		if errs[i] == nil && sources[i].Found {
			deletions = append(deletions, leader.KeyWrite{Key: key, Change: leader.KeyDelete, Condition: keyindex.Condition{IfVersion: sources[i].Version}})
		}
	}
	_, deleteErrs := m.From.writeEach(deletions)
	all = true
	for _, e := range append(errs, deleteErrs...) {
		if all = all && e == nil; status.CodeOf(e) != status.ConditionFailed {
			err = cmp.Or(err, e)
		}
	}
	return all, err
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
