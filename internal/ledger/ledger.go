// Package ledger keeps what coordinators of groups and queues have to remember: as the values of keys
// in caches that brokers have for themselves. What it says is certain: an outcome that is not known is
// read back.
package ledger

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keys"
	"github.com/quirelog/quire/internal/leader"
	"github.com/quirelog/quire/internal/tasks"
	"github.com/quirelog/quire/status"
)

// Ledger is a cache of the broker's own.
type Ledger struct{ keys Keys }

// New is a ledger over any keys.
func New(keys Keys) *Ledger { return &Ledger{keys} }

// Keys are those of a cache as a Ledger needs them. A broker has its own, and a simulation others.
// keys.Change and ChangeAll answer in bounded time, maybe without knowing whether anything is made.
type Keys interface {
	Change(w leader.KeyWrite, done func(keys.KeyResult, error))
	ChangeEach(writes []leader.KeyWrite, done func(int, keys.KeyResult, error))
	ChangeAll(changes []keys.Change, done func(error))
	Value(ctx context.Context, key []byte) (keys.KeyValue, error)
	Page(ctx context.Context, q keys.KeyScan) (keys.KeyPage, error)
	Holder
}

// Holder says who is to coordinate what a key stands for, see the methods of Ledger.
type Holder interface {
	Home(key []byte) ident.StoreID
	LeaderEpoch(key []byte) ident.Epoch
}

// ErrDeposed: somebody else has written a key since.
var ErrDeposed = errors.New("another broker has taken over")

// Put gives a key a value if it has the version that the caller knows, which is empty for no
// value, and says the new one. An outcome that is not known is read back, so the answer is yes
// or, with ErrDeposed, no. It is unknown_outcome if ctx ends, or if somebody else has written since,
// who may have found the value: then it is ErrDeposed too. It is disk_full if there is no space for the
// value. Each value of a key has to be another one.
func (l *Ledger) Put(ctx context.Context, key, value []byte, version string) (string, error) {
	w := leader.KeyWrite{Key: key, Value: value, IfVersion: version, IfAbsent: version == ""}
	type answer struct {
		res keys.KeyResult
		err error
	}
	for doubtful := false; ; {
		answered := make(chan answer, 1)
		l.keys.Change(w, func(res keys.KeyResult, err error) { answered <- answer{res, err} })
		a := <-answered
		if a.err == nil {
			return a.res.Version, nil
		}
		doubtful = doubtful || status.Lookup(status.CodeOf(a.err)).Outcome == status.Maybe
		now, err := l.Get(ctx, key)
		switch {
		case ctx.Err() != nil:
			return "", status.New(status.Unknown, "it is not known whether the state is written: %w", a.err)
		case err != nil:
		case now.Found && bytes.Equal(now.Value, value):
			return now.Version, nil
		case now.Version != version && doubtful:
			return "", status.New(status.Unknown, "it is not known whether the state was written: %w", ErrDeposed)
		case now.Version != version:
			return "", ErrDeposed
		case status.CodeOf(a.err) == status.DiskFull:
			return "", a.err // for as long as nobody frees space
		}
		tasks.Pause(ctx, leader.Retry)
	}
}

// Write makes changes, whatever the keys have, and returns when they are durable. It tries that once,
// and an error leaves open which of them are made: whoever may have been deposed meanwhile has to look
// before the next try.
func (l *Ledger) Write(changes ...keys.Change) error {
	var writing errgroup.Group
	for len(changes) > 0 {
		n := 0
		for size := 0; n < len(changes) && size < leader.KeyedBatchBytes; n++ {
			size += len(changes[n].Key) + len(changes[n].Value)
		}
		some := changes[:n]
		changes = changes[n:]
		writing.Go(func() error {
			answered := make(chan error, 1)
			l.keys.ChangeAll(some, func(err error) { answered <- err })
			return <-answered
		})
	}
	return writing.Wait()
}

// Delete takes the values of keys away, whatever they are. To do that twice does no harm.
func (l *Ledger) Delete(ctx context.Context, gone ...[]byte) error {
	changes := make([]keys.Change, len(gone))
	for i, key := range gone {
		changes[i].Key = key
	}
	for {
		err := l.Write(changes...)
		if code := status.CodeOf(err); err == nil || !status.Lookup(code).Retryable || code == status.DiskFull {
			return err
		}
		if ctx.Err() != nil {
			return status.New(status.Unknown, "it is not known whether the state has changed: %w", err)
		}
		tasks.Pause(ctx, leader.Retry)
	}
}

// Get gives the value of a key.
func (l *Ledger) Get(ctx context.Context, key []byte) (keys.KeyValue, error) {
	v, err := l.keys.Value(ctx, key)
	if IsReservation(v.Value) {
		v = keys.KeyValue{}
	}
	return v, err
}

// Scan lists the keys with a prefix, as Broker.ScanKeys does.
func (l *Ledger) Scan(ctx context.Context, prefix, after []byte, limit int) (keys.KeyPage, error) {
	page, err := l.keys.Page(ctx, keys.KeyScan{Prefix: prefix, After: after, Limit: limit})
	page.Items = slices.DeleteFunc(page.Items, func(v keys.KeyValue) bool { return IsReservation(v.Value) })
	return page, err
}

// Home is the broker that has to coordinate what a key stands for: the leader of its range.
// It is zero if that is this one.
func (l *Ledger) Home(key []byte) ident.StoreID { return l.keys.Home(key) }

// LeaderEpoch names the time for which this broker has been that without a break, as far as it can
// be sure now; otherwise it is 0. Only in another epoch may somebody else have coordinated.
func (l *Ledger) LeaderEpoch(key []byte) ident.Epoch { return l.keys.LeaderEpoch(key) }
