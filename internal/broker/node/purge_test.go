//go:build ci

package node_test

import (
	"crypto/rand"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// writeKeys applies w to the keys 0 to n-1.
func writeKeys(t *testing.T, b *node.Broker, n int, w leader.KeyWrite) {
	t.Helper()
	for i := range n {
		w.Key = fmt.Append(nil, i)
		if _, err := write(b, w); err != nil {
			t.Fatalf("key %d: %v", i, err)
		}
	}
}

func produceRecord(b *node.Broker, topic string, r batch.Record) error {
	builder, done := batch.NewBuilder(batch.Options{}), make(chan error, 1)
	if err := builder.Add(&r); err != nil {
		return err
	}
	b.Topics.Produce(topics.ProduceRequest{Topic: topic, Batch: builder.Finish()}, func(_ leader.Result, err error) { done <- err })
	return <-done
}

func everySecond(c *node.Config) { c.MaintenanceInterval = time.Second }

func TestDeadKeysLeaveMemoryOfAllReplicas(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		createKeyed(t, b, "expiring", catalog.Cache)
		createKeyed(t, b, "deleted", catalog.Cache)
		createKeyed(t, b, "counter", catalog.Counter)
		put(t, b, "expiring", "permanent", "v")
		virtual.Sleep(time.Second)
		oneKey := b.Topics.KeyIndexBytes()
		writeKeys(t, b, 70, leader.KeyWrite{Topic: "expiring", Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(20 * time.Second)}})
		writeKeys(t, b, 70, leader.KeyWrite{Topic: "counter", Change: leader.KeyAdd, Delta: 1, Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(5 * time.Second)}})
		writeKeys(t, b, 70, leader.KeyWrite{Topic: "deleted"})
		writeKeys(t, b, 70, leader.KeyWrite{Topic: "deleted", Change: leader.KeyDelete})
		if virtual.Sleep(19 * time.Second); value(t, b, "expiring", "0") == "-" {
			t.Error("a key was removed before it expired")
		}
		virtual.Sleep(30 * time.Second)
		for i, m := range c.nodes {
			if got := m.Topics.KeyIndexBytes(); got != oneKey || oneKey == 0 {
				t.Errorf("the key indexes of node %d take %d bytes, want %d", i, got, oneKey)
			}
		}
	})
}

func TestExpiredValuesLeaveDiskOfIdleCacheAfterRestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, page := vfs.NewMem(), make([]byte, 500_000)
		_, _ = rand.Read(page)
		b := open(t, fs, everySecond)
		createKeyed(t, b, "c", catalog.Cache)
		put(t, b, "c", "permanent", "v")
		writeKeys(t, b, 40, leader.KeyWrite{Topic: "c", Value: page, Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(10 * time.Second)}})
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		b = open(t, fs, everySecond)
		virtual.Sleep(time.Minute)
		d, err := b.Health.DescribeTopic(t.Context(), "c")
		if err != nil || d.Keys.Live+d.Keys.Dead > 10_000 || value(t, b, "c", "permanent") != "v" {
			t.Errorf("the cache uses %+v, error %v", d.Keys, err)
		}
	})
}

func TestFullKeyMemoryRejectsOnlyNewKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), everySecond, func(c *node.Config) { c.KeyIndexBytes = 6600 })
		expectProblems := func(want ...string) {
			t.Helper()
			s, err := b.Health.ClusterStatus(t.Context())
			var got []string
			for _, p := range s.Problems() {
				got = append(got, p.Kind)
			}
			if err != nil || !slices.Equal(got, want) {
				t.Errorf("the problems are %v, want %v; error %v", got, want, err)
			}
		}
		expectAppend := func(key string, want status.Code) {
			t.Helper()
			if err := produceRecord(b, "log", batch.Record{Key: []byte(key), Value: []byte("v")}); status.CodeOf(err) != want {
				t.Errorf("append to the key %s: %v, want %q", key, err, want)
			}
		}
		create(t, b, "log", map[string]string{"key-index": "true"})
		createKeyed(t, b, "c", catalog.Cache)
		expectAppend("old", "")
		writeKeys(t, b, 85, leader.KeyWrite{Topic: "c"})
		expectProblems("key_memory_low")
		writeKeys(t, b, 100, leader.KeyWrite{Topic: "c"})
		expectProblems("key_memory_full")
		expectAppend("new", status.LimitReached)
		expectAppend("old", "")
		store, err := b.Host.StateStore(t.Context(), statestore.Readers)
		if err == nil {
			err = store.WriteInOrder([]leader.KeyWrite{{Key: []byte("a new queue"), Value: []byte("v")}})[0].Err
		}
		if err != nil {
			t.Errorf("write to a state store: %v", err)
		}

		writeKeys(t, b, 30, leader.KeyWrite{Topic: "c", Change: leader.KeyDelete})
		virtual.Sleep(3 * time.Second)
		expectAppend("new", "")
		expectProblems()
	})
}

func TestScanOfLogOmitsDeletedKey(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "log", map[string]string{"key-index": "true"})
	for _, r := range []batch.Record{{Key: []byte("a"), Value: []byte("v")}, {Key: []byte("b"), Kind: batch.Tombstone}} {
		if err := produceRecord(b, "log", r); err != nil {
			t.Fatal(err)
		}
	}
	page, err := b.Keys.ScanKeys(t.Context(), kv.KeyScan{Topic: "log"})
	if err != nil || len(page.Items) != 1 || string(page.Items[0].Key) != "a" {
		t.Errorf("the scan returned %+v, error %v", page.Items, err)
	}
}
