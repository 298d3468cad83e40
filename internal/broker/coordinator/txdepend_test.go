package coordinator_test

import (
	"math"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func (d *session) deleteTopics(names ...string) {
	d.t.Helper()
	for _, name := range names {
		if err := d.Topics.Admin().DeleteTopic(d.t.Context(), name); err != nil {
			d.t.Fatal(err)
		}
	}
}

func (d *session) recreate(name string, typ catalog.TopicType) {
	d.t.Helper()
	d.deleteTopics(name)
	if _, err := d.node.Tenants.CreateTopic(d.t.Context(), name, typ, nil); err != nil {
		d.t.Fatal(err)
	}
}

// putThenAdd returns a transaction whose first topic is "state", and that also adds 1 to the counter.
func putThenAdd(id string) *quirev1.CommitRequest {
	m := withMessageID(id, adding(1))
	m.Topic = "state"
	m.Effects = append([]*quirev1.Effect{{Kind: quirev1.Effect_KIND_PUT, Target: 1, Key: []byte("k")}}, m.Effects...)
	return m
}

func TestMessageIDSurvivesRecreationOfFirstTopic(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		d.wantOutcome(putThenAdd("finished"), "committed")
		d.drain()
		d.stall(putThenAdd("stuck"))
		d.recreate("state", catalog.Cache)
		d.wantOutcome(putThenAdd("stuck"), "timeout")
		d.drain()
		d.wantOutcome(putThenAdd("stuck"), "repeated")

		d.recreate("state", catalog.Cache)
		virtual.Sleep(time.Minute) // until the sweep
		d = d.crash()
		d.wantOutcome(putThenAdd("stuck"), "repeated")
		d.wantOutcome(putThenAdd("finished"), "repeated")
		d.wantOutcome(putThenAdd("new"), "committed")
		d.wantSum(3)
	})
}

func TestMessageIDIsFreeAfterRecreationOfAllTopics(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		d.wantOutcome(putThenAdd("a"), "committed")
		d.recreate("sums", catalog.Counter)
		d.recreate("state", catalog.Cache)
		d.wantOutcome(putThenAdd("a"), "committed")
		d.wantSum(1)
	})
}

func TestMessageIDIsFreeAfterConditionOnDeletedFirstTopic(t *testing.T) {
	withTxSession(t, func(_ *testing.T, d *txSession) {
		tx := putThenAdd("a")
		tx.Effects[0].IfAbsent = true
		d.stall(tx)
		d.recreate("state", catalog.Cache)
		d.broker.stalled.Store(false)
		d.wantOutcome(tx, "committed")
		d.wantSum(1)
	})
}

// halfDownBroker fails the deliveries that have an effect in the lower half of the keyspace while down is set.
type halfDownBroker struct {
	*host
	down atomic.Bool
}

func inLowerHalf(key []byte) bool { return keyspace.PositionOf(key) <= math.MaxInt64 }

func (b *halfDownBroker) Deliver(d *outbox.Delivery, done func(outbox.Receipt, error)) {
	if b.down.Load() && slices.ContainsFunc(d.Items, func(it outbox.Item) bool { return inLowerHalf(it.Key) }) {
		done(outbox.Receipt{}, status.New(status.NoQuorum, "the range is down"))
		return
	}
	b.host.Deliver(d, done)
}

func TestStuckRangeDelaysOnlyItsKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &halfDownBroker{}
		d := openAs(t, vfs.NewCrashableMem(), 0, coordinator.Config{}, func(inner *host) coordinator.Broker {
			b.host = inner
			return b
		})
		d.create("t")
		d.createTargets()
		if err := d.Topics.Admin().SplitTopic(t.Context(), "sums", nil); err != nil {
			t.Fatal(err)
		}
		addTo := func(id string, lower bool) *quirev1.CommitRequest {
			m := withMessageID(id, adding(1))
			for e := m.Effects[0]; inLowerHalf(e.Key) != lower; {
				e.Key = append(e.Key, '+') // one of the halves keeps the key "sum"
			}
			return m
		}
		b.down.Store(true)
		d.wantOutcome(addTo("stuck", true), "timeout")
		d.wantOutcome(addTo("healthy", false), "committed")
		d.wantOutcome(addTo("rejected", true), "overloaded")
		b.down.Store(false)
		d.wantOutcome(addTo("stuck", true), "repeated")
		d.wantSum(1)
	})
}
