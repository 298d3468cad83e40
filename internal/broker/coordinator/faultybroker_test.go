package coordinator_test

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

// faultyBroker is a real broker that can delay a state store write, and lose an append or its response.
type faultyBroker struct {
	*host
	// skew is added to the coordinator's clock.
	skew atomic.Int64
	// holdValue, if set, selects one state store write by a part of its value. That write fails with an unknown outcome,
	// and held receives a function that applies it.
	holdValue atomic.Pointer[string]
	held      chan func()
	// loseAppend and loseResponse each fail the next append with an unknown outcome, before and after it is applied.
	loseAppend, loseResponse atomic.Bool
	// producerBatches counts appends that had producer fields.
	producerBatches atomic.Int64
}

var errLost = status.New(status.Unknown, "the connection broke")

func openFaulty(t *testing.T, fs vfs.FS) (*session, *faultyBroker) {
	b := &faultyBroker{held: make(chan func(), 1)}
	return openAs(t, fs, 0, coordinator.Config{MaintenanceEvery: 10 * time.Millisecond}, func(inner *host) coordinator.Broker {
		b.host = inner
		return b
	}), b
}

func (b *faultyBroker) Now() ident.Timestamp {
	return b.host.Now() + ident.Timestamp(time.Duration(b.skew.Load()).Microseconds())
}

func (b *faultyBroker) Produce(req topics.ProduceRequest, done func(leader.Result, error)) {
	if hasProducer(req.Batch) {
		b.producerBatches.Add(1)
	}
	switch {
	case b.loseAppend.Swap(false):
		done(leader.Result{}, errLost)
	case b.loseResponse.Swap(false):
		b.Topics.Produce(req, func(leader.Result, error) { done(leader.Result{}, errLost) })
	default:
		b.Topics.Produce(req, done)
	}
}

func (b *faultyBroker) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	own, err := b.Keys.OpenInternalCache(ctx, name)
	return statestore.New(faultyKeys{own, b}), err
}

type faultyKeys struct {
	*kv.InternalCache
	b *faultyBroker
}

// hold reports whether the write of these changes is the one to delay, and if so keeps apply for later.
func (k faultyKeys) hold(changes []kv.Change, apply func(done func())) bool {
	part := k.b.holdValue.Load()
	matches := func(c kv.Change) bool { return bytes.Contains(c.Value, []byte(*part)) }
	if part == nil || !slices.ContainsFunc(changes, matches) || !k.b.holdValue.CompareAndSwap(part, nil) {
		return false
	}
	k.b.held <- func() {
		applied := make(chan struct{})
		apply(func() { close(applied) })
		<-applied
	}
	return true
}

func (k faultyKeys) Change(w leader.KeyWrite, done func(kv.KeyResult, error)) {
	apply := func(done func()) { k.InternalCache.Change(w, func(kv.KeyResult, error) { done() }) }
	if k.hold([]kv.Change{{Value: w.Value}}, apply) {
		done(kv.KeyResult{}, errLost)
		return
	}
	k.InternalCache.Change(w, done)
}

func (k faultyKeys) ChangeEach(writes []leader.KeyWrite, done func(int, kv.KeyResult, error)) {
	for i, w := range writes {
		k.Change(w, func(res kv.KeyResult, err error) { done(i, res, err) })
	}
}

func (k faultyKeys) ChangeAll(changes []kv.Change, done func(error)) {
	if k.hold(changes, func(done func()) { k.InternalCache.ChangeAll(changes, func(error) { done() }) }) {
		done(errLost)
		return
	}
	k.InternalCache.ChangeAll(changes, done)
}

func (k faultyKeys) ChangeInOrder(ops []leader.KeyWrite, done func([]leader.KeyOutcome)) {
	changes := make([]kv.Change, len(ops))
	for i := range ops {
		changes[i].Value = ops[i].Value
	}
	if k.hold(changes, func(done func()) { k.InternalCache.ChangeInOrder(ops, func([]leader.KeyOutcome) { done() }) }) {
		done(slices.Repeat([]leader.KeyOutcome{{Err: errLost}}, len(ops)))
		return
	}
	k.InternalCache.ChangeInOrder(ops, done)
}
