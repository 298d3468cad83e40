// Package statestore is the state store of the group and queue coordinators. It keeps their state as keys of
// internal cache topics. When the outcome of a conditional write is unknown, it reads the key back to resolve
// it. A Fence keeps a queue's other writes from being applied late.
package statestore

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Store is a key-value store backed by an internal cache topic.
type Store struct{ keys Keys }

// New returns a Store that keeps its data in the given key-value storage.
func New(keys Keys) *Store { return &Store{keys} }

// Keys is the storage under a Store, implemented by the broker's internal caches and by simulations. The write
// methods must call done within a bounded time, if necessary with an unknown outcome.
type Keys interface {
	Change(w leader.KeyWrite, done func(kv.KeyResult, error))
	ChangeEach(writes []leader.KeyWrite, done func(int, kv.KeyResult, error))
	ChangeAll(changes []kv.Change, done func(error))
	Value(ctx context.Context, key []byte) (kv.KeyValue, error)
	Page(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error)
	Locator
	BatchWriter
}

// Locator finds the coordinator of a key. See Store.Home and Store.LeaderEpoch.
type Locator interface {
	Home(key []byte) ident.StoreID
	LeaderEpoch(key []byte) ident.Epoch
}

// ErrDeposed means that another writer has changed the key, so the caller is no longer its coordinator.
var ErrDeposed = errors.New("another broker has taken over as coordinator")

// Put is a compare-and-set. It stores value if the key is at the given version, or absent if version is empty,
// and returns the new version. After a failed attempt it reads the key back and compares the value, so
// successive values of a key must differ.
//
// It returns ErrDeposed if another writer has changed the key, and disk_full if there is no space. It returns
// unknown_outcome if ctx is done, or if another writer changed the key after an ambiguous attempt and may have
// seen the value. In the latter case the error also wraps ErrDeposed.
func (s *Store) Put(ctx context.Context, key, value []byte, version string) (string, error) {
	w := leader.KeyWrite{Key: key, Value: value, Condition: keyindex.Condition{IfVersion: version, IfAbsent: version == ""}}
	type answer struct {
		res kv.KeyResult
		err error
	}
	for doubtful := false; ; {
		answered := make(chan answer, 1)
		s.keys.Change(w, func(res kv.KeyResult, err error) { answered <- answer{res, err} })
		a := <-answered
		if a.err == nil {
			return a.res.Version, nil
		}
		doubtful = doubtful || status.Lookup(status.CodeOf(a.err)).Outcome == status.MaybeApplied
		now, err := s.Get(ctx, key)
		switch {
		case ctx.Err() != nil:
			return "", status.New(status.Unknown, "outcome of the state write is unknown: %w", a.err)
		case err != nil:
		case now.Found && bytes.Equal(now.Value, value):
			return now.Version, nil
		case now.Version != version && doubtful:
			return "", status.New(status.Unknown, "outcome of the state write is unknown: %w", ErrDeposed)
		case now.Version != version:
			return "", ErrDeposed
		case status.CodeOf(a.err) == status.DiskFull:
			return "", a.err // retrying is pointless until space is freed
		}
		tasks.Pause(ctx, leader.RetryInterval)
	}
}

// Write applies changes unconditionally and returns once they are durable. It tries only once, and after an
// error any subset may have been applied. A caller that may have been deposed must check that before it
// retries.
func (s *Store) Write(changes ...kv.Change) error {
	var writes []func() error
	for len(changes) > 0 {
		n := 0
		for size := 0; n < len(changes) && size < leader.KeyedBatchBytes; n++ {
			size += len(changes[n].Key) + len(changes[n].Value)
		}
		some := changes[:n]
		changes = changes[n:]
		writes = append(writes, func() error {
			answered := make(chan error, 1)
			s.keys.ChangeAll(some, func(err error) { answered <- err })
			return <-answered
		})
	}
	return writeConcurrently(writes)
}

// writeConcurrently runs the parts of one write at once. Together they may exceed the range's backlog at every attempt, so those that were
// rejected for that are then sent one at a time.
func writeConcurrently(writes []func() error) error {
	var writing errgroup.Group
	rejected := make([]bool, len(writes))
	for i, write := range writes {
		writing.Go(func() error {
			err := write()
			if rejected[i] = len(writes) > 1 && status.CodeOf(err) == status.Overloaded; rejected[i] {
				return nil
			}
			return err
		})
	}
	err := writing.Wait()
	for i := 0; err == nil && i < len(writes); i++ {
		if rejected[i] {
			err = writes[i]()
		}
	}
	return err
}

// Delete removes keys unconditionally, retrying transient errors until ctx is done. It is idempotent.
func (s *Store) Delete(ctx context.Context, gone ...[]byte) error {
	changes := deletions(gone)
	return retryDeletion(ctx, func() error { return s.Write(changes...) }, func(context.Context) error { return nil })
}

func deletions(keys [][]byte) []kv.Change {
	changes := make([]kv.Change, len(keys))
	for i, key := range keys {
		changes[i].Key = key
	}
	return changes
}

// retryDeletion calls attempt until it has no transient error, ctx is done, or confirm fails.
func retryDeletion(ctx context.Context, attempt func() error, confirm func(context.Context) error) error {
	for ambiguous := false; ; {
		err := attempt()
		if code := status.CodeOf(err); err == nil || code == status.DiskFull || !status.Lookup(code).Retryable && ctx.Err() == nil {
			return err
		}
		if ambiguous = ambiguous || isAmbiguous(err); ctx.Err() != nil || confirm(ctx) != nil {
			if !ambiguous && ctx.Err() == nil {
				return err
			}
			return status.New(status.Unknown, "outcome of the state change is unknown: %w", err)
		}
		tasks.Pause(ctx, leader.RetryInterval)
	}
}

// writeEach applies writes together, and returns the new version or the error of each.
func (s *Store) writeEach(writes []leader.KeyWrite) (versions []string, errs []error) {
	versions, errs = make([]string, len(writes)), make([]error, len(writes))
	var pending sync.WaitGroup
	pending.Add(len(writes))
	s.keys.ChangeEach(writes, func(i int, res kv.KeyResult, err error) {
		versions[i], errs[i] = res.Version, err
		pending.Done()
	})
	pending.Wait()
	return versions, errs
}

// DeleteVersion deletes a key if it is at the given version, and otherwise returns ErrDeposed. It tries only once.
func (s *Store) DeleteVersion(key []byte, version string) error {
	_, errs := s.writeEach([]leader.KeyWrite{{Key: key, Change: leader.KeyDelete, Condition: keyindex.Condition{IfVersion: version}}})
	if status.CodeOf(errs[0]) == status.ConditionFailed {
		return ErrDeposed
	}
	return errs[0]
}

// Get returns the value of a key. A key that holds only a reservation is reported as absent.
func (s *Store) Get(ctx context.Context, key []byte) (kv.KeyValue, error) {
	v, err := s.keys.Value(ctx, key)
	if isReservation(v.Value) {
		v = kv.KeyValue{}
	}
	return v, err
}

// Scan returns one page of the keys with a prefix, omitting those that hold only a reservation. See
// kv.KeyScan for the parameters.
func (s *Store) Scan(ctx context.Context, prefix, after []byte, limit int) (kv.KeyPage, error) {
	page, err := s.keys.Page(ctx, kv.KeyScan{Prefix: prefix, After: after, Limit: limit})
	page.Items = slices.DeleteFunc(page.Items, func(v kv.KeyValue) bool { return isReservation(v.Value) })
	return page, err
}

// Home identifies the broker that coordinates a key, which is the leader of the key's range. It returns that
// broker's store ID, or zero if it is this broker.
func (s *Store) Home(key []byte) ident.StoreID { return s.keys.Home(key) }

// LeaderEpoch returns the epoch in which this broker coordinates a key, or 0 if it cannot be sure that it does.
// As long as the epoch is unchanged, no other broker has coordinated the key.
func (s *Store) LeaderEpoch(key []byte) ident.Epoch { return s.keys.LeaderEpoch(key) }
