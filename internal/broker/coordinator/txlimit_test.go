package coordinator_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/virtual"
)

func TestMessageIDsCountAsStorageUntilTheirTopicsAreDeleted(t *testing.T) {
	withTxSession(t, func(t *testing.T, d *txSession) {
		store, err := d.StateStore(t.Context(), statestore.Readers)
		if err != nil {
			t.Fatal(err)
		}
		ofState := withMessageID("kept", ifFirst(adding(1)))
		ofState.Topic = "state"
		d.wantOutcome(ofState, "committed")
		const marks = 5
		for i := range marks {
			d.wantOutcome(withMessageID(fmt.Sprint(i), adding(1)), "committed")
		}
		d.drain()
		id, _ := d.TopicID("t")
		stores := statestore.Stores{statestore.Readers: store}
		if n, err := new(statestore.Meter).Measure(t.Context(), stores, []ident.TopicID{id}); n < marks*32 || err != nil {
			t.Errorf("%d message IDs count as %d bytes, %v; want at least 32 bytes each", marks, n, err)
		}
		d.deleteTopics("t", "sums")
		virtual.Sleep(time.Minute) // until the sweep, which is before the marks expire
		if n, err := store.Count(t.Context(), []byte{statestore.MessageKind}); n != 1 || err != nil {
			t.Errorf("%d marks are left, %v; want only the one of the other topic", n, err)
		}
		d.wantOutcome(ofState, "repeated")
	})
}

// lateMemoryBroker passes one check of the key memory if late is set, as if the memory became full just afterwards.
type lateMemoryBroker struct {
	*host
	late bool
}

func (b *lateMemoryBroker) CheckKeyMemory() error {
	if b.late {
		b.late = false
		return nil
	}
	return b.host.CheckKeyMemory()
}

func TestFullKeyMemoryRejectsOnlyTransactionsThatAddKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := openWithKeyMemory(t, 8000)
		defer d.close()
		d.produce("t", "a1", "b1")
		jobs := d.all()
		d.wantOutcome(adding(1, jobs[0]), "committed")
		for _, size := range []int{3950, 3951} {
			d.Keys.WriteKey(leader.KeyWrite{Topic: "filler", Key: make([]byte, size)}, func(kv.KeyResult, error) {})
		}
		virtual.Sleep(time.Second)

		newKey := adding(100, jobs[1])
		newKey.Effects[0].Key = []byte("new")
		d.wantOutcome(newKey, "limit_reached")
		virtual.Sleep(10 * time.Second) // a committed effect would count as stuck by now
		d.wantOutcome(adding(2, jobs[1]), "committed")
		d.wantOutcome(withMessageID("a", adding(4)), "committed")
		d.wantSum(7)
	})
}

func TestQueueReportsDeadLetterThatWaitsForKeyMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, _ := openWithKeyMemory(t, 1000)
		defer d.close()
		d.produce("t", "a1")
		jobs := d.all()
		d.Keys.WriteKey(leader.KeyWrite{Topic: "filler", Key: make([]byte, 4000)}, func(kv.KeyResult, error) {})
		virtual.Sleep(time.Second)
		d.settle(reject, jobs...)
		virtual.Sleep(time.Second)
		if got := d.describe(); got.OverQuota != 1 || !strings.Contains(got.QuotaError, "memory for keys") {
			t.Errorf("the queue is described as %v, want a record that waits for key memory", got)
		}
		if err := d.Topics.Admin().DeleteTopic(t.Context(), "filler"); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(5 * time.Second)
		if got := d.describe(); got.OverQuota != 0 || got.Dead != 1 {
			t.Errorf("the queue is described as %v, want a dead letter", got)
		}
	})
}

// openWithKeyMemory returns a session with the topics t, sums and filler, on a broker with the given key memory.
func openWithKeyMemory(t *testing.T, bytes int64) (*txSession, *lateMemoryBroker) {
	b := new(lateMemoryBroker)
	n, err := node.Open(node.Config{
		CoordinatorHost: func(n *node.Broker) coordinator.Broker {
			b.host = hostOf(n)
			return b
		},
		Dir: "d", FS: vfs.NewMem(), MaintenanceInterval: 20 * time.Millisecond, KeyIndexBytes: bytes,
		Store: storage.Config{JournalFileBytes: 256 << 10, BallastReserve: -1, MinFreeBytes: -1},
	})
	if err != nil {
		t.Fatal(err)
	}
	d := &txSession{session: &session{t: t, host: b.host, Coordinator: n.Coordinator}}
	d.create("t")
	for name, typ := range map[string]catalog.TopicType{"sums": catalog.Counter, "filler": catalog.Cache} {
		if _, err := d.node.Tenants.CreateTopic(t.Context(), name, typ, nil); err != nil {
			t.Fatal(err)
		}
	}
	return d, b
}

func TestFullKeyMemoryRejectsTransactionAndKeepsLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, b := openWithKeyMemory(t, 2000)
		defer d.close()
		d.produce("t", "a1", "b1", "c1")
		jobs := d.all()
		d.wantOutcome(adding(1, jobs[0]), "committed")
		d.Keys.WriteKey(leader.KeyWrite{Topic: "filler", Key: make([]byte, 4000)}, func(kv.KeyResult, error) {})
		virtual.Sleep(time.Second)

		d.wantOutcome(adding(2, jobs[1]), "limit_reached")
		d.wantOutcome(withMessageID("a", adding(100)), "limit_reached")
		d.wantOutcome(adding(1, jobs[0]), "repeated")
		b.late = true
		d.wantOutcome(adding(2, jobs[1]), "committed")

		if err := d.Topics.Admin().DeleteTopic(t.Context(), "filler"); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(time.Second)
		d.wantOutcome(adding(4, jobs[2]), "committed")
		d.wantSum(7)
	})
}
