package coordinator_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func (b *stallingBroker) StateStore(ctx context.Context, name string) (*statestore.Store, error) {
	keys, err := b.Keys.OpenInternalCache(ctx, name)
	return statestore.New(stallingKeys{keys, b, name}), err
}

type stallingKeys struct {
	*kv.InternalCache
	b    *stallingBroker
	name string
}

// ChangeInOrder fails with an unknown outcome once if holdEntries is set, and sends the write there to be applied later.
func (k stallingKeys) ChangeInOrder(ops []leader.KeyWrite, done func([]leader.KeyOutcome)) {
	held := k.b.holdEntries.Swap(nil)
	if held == nil {
		k.InternalCache.ChangeInOrder(ops, done)
		return
	}
	*held <- func() { statestore.New(k.InternalCache).WriteInOrder(ops) }
	done(slices.Repeat([]leader.KeyOutcome{{Err: errLost}}, len(ops)))
}

// Page calls duringScan once, in the middle of a scan of all entries. The scan misses the first entry that the call
// adds, as it would if that entry's key belonged to an earlier page.
func (k stallingKeys) Page(ctx context.Context, q kv.KeyScan) (kv.KeyPage, error) {
	var during *func()
	if q.Limit == 0 && slices.Equal(q.Prefix, []byte{statestore.EntryKind}) {
		during = k.b.duringScan.Swap(nil)
	}
	if during == nil {
		return k.InternalCache.Page(ctx, q)
	}
	(*during)()
	entries, err := statestore.New(k.InternalCache).Entries(ctx, q.Prefix)
	if err != nil {
		return kv.KeyPage{}, err
	}
	page, err := k.InternalCache.Page(ctx, q)
	page.Items = slices.DeleteFunc(page.Items, func(v kv.KeyValue) bool { return string(v.Key) == entries[0].Key })
	return page, err
}

// hold sends a transaction whose write gets no response, and returns a function that applies the write.
func (d *txSession) hold(m *quirev1.CommitRequest) (apply func()) {
	d.t.Helper()
	held := make(chan func(), 1)
	d.broker.holdEntries.Store(&held)
	d.wantOutcome(m, "unknown_outcome")
	return <-held
}

func TestEntryWithUnknownOutcomeIsNotPassed(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		d.hold(withMessageID("a", adding(1)))()
		d.wantOutcome(withMessageID("b", adding(2)), "committed")
		d = d.crash()
		d.drain()
		d.wantSum(3)
	})
}

func TestLateEntryOfReplacedRelayIsRejected(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		tx := withMessageID("a", adding(1))
		late := d.hold(tx)
		d.stall(tx)
		late()
		d = d.crash()
		d.drain()
		d.wantSum(1)
	})
}

// The write is lost, as when the store's leader steps down because its disk is full.
func TestLeasesSurviveFailedWriteOfTransaction(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1", "b1")
		jobs := d.claim(2, time.Minute)
		tx := adding(5, jobs[0])
		late := d.hold(tx)
		d.want(d.claim(10, 0))
		late()
		d.wantOutcome(tx, "committed")
		if d.settle(ack, jobs[1]) != 0 {
			t.Error("the job beside the transaction has lost its lease")
		}
		d.drain()
		d.wantSum(5)
	})
}

// rivalBroker lets a second coordinator register its metrics.
type rivalBroker struct{ *stallingBroker }

func (rivalBroker) Registry() prometheus.Registerer { return prometheus.NewRegistry() }

// A second coordinator on the same broker takes the queue over unnoticed, as one on another broker would.
func TestDeposedCoordinatorCannotStoreEntry(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.produce("t", "a1")
		d.wantOutcome(withMessageID("starts the relay", adding(1)), "committed")
		d.drain()
		job := d.await(1)[0]
		virtual.Sleep(time.Second) // the attempt is stored, so the coordinator has no reason to write again
		other := startCoordinator(rivalBroker{d.broker}, coordinator.Config{})
		defer other.Close()
		if _, err := other.Handle(t.Context(), wire.TypeClaimRequest, &quirev1.ClaimRequest{Topic: "t", Queue: "q"}); err != nil {
			t.Fatal(err)
		}
		d.wantOutcome(adding(100, job), "stale_receipt")
		d.drain()
		d.wantSum(1)
	})
}

// If the replaced relay delivered the later of the two entries that its rival adds, the target would skip the earlier one.
func TestRelayReplacedDuringItsScanLosesNoEntry(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		rival := &stallingBroker{host: d.broker.host}
		rival.stalled.Store(true)
		addEntries := func() {
			other := startCoordinator(rivalBroker{rival}, coordinator.Config{})
			defer other.Close()
			for _, tx := range []*quirev1.CommitRequest{withMessageID("a", adding(1)), withMessageID("b", adding(2))} {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				if _, err := other.Handle(ctx, wire.TypeCommitRequest, tx); err == nil {
					t.Error("a transaction finished although its target is down")
				}
				cancel()
			}
		}
		d.broker.duringScan.Store(&addEntries)
		for range 2 { // the first attempt may be interrupted
			d.outcome(withMessageID("c", adding(4)))
		}
		d.drain()
		d.wantSum(7)
	})
}
