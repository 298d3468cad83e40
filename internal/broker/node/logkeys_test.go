//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// createIndexed creates the log "t" with a key index.
func createIndexed(t *testing.T, b *node.Broker) {
	t.Helper()
	create(t, b, "t", map[string]string{"key-index": "true"})
}

// writeLogKey writes a key of the log "t", and checks the status code.
func writeLogKey(t *testing.T, b *node.Broker, key string, w leader.KeyWrite, want status.Code) kv.KeyResult {
	t.Helper()
	w.Topic, w.Key = "t", []byte(key)
	res, err := write(b, w)
	if status.CodeOf(err) != want {
		t.Fatalf("%+v: %v, want %q", w, err, want)
	}
	return res
}

// expectLogKeys checks the keys of the log "t" and their values, as "key=value", by a scan and by stale reads.
func expectLogKeys(t *testing.T, b *node.Broker, candidates []string, want ...string) {
	t.Helper()
	page, err := b.Keys.ScanKeys(t.Context(), kv.KeyScan{Topic: "t"})
	if err != nil {
		t.Fatal(err)
	}
	var scanned, stale []string
	for _, v := range page.Items {
		scanned = append(scanned, fmt.Sprintf("%s=%s", v.Key, v.Value))
	}
	for _, key := range candidates {
		if v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "t", Key: []byte(key), By: topics.Stale}); v.Found || err != nil {
			stale = append(stale, fmt.Sprintf("%s=%s", key, v.Value))
		}
	}
	same(t, scanned, want)
	same(t, stale, want)
}

func TestIndexedLogServesCacheOperationsAndKeepsHistory(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first, b, keys := c.nodes[0].Broker, c.nodes[1].Broker, []string{"appended", "deleted", "expiring", "once"}
		createIndexed(t, first)
		expectProduce(t, first, "t", keyed("appended", "a long value"), "appended")
		writeLogKey(t, b, "appended", leader.KeyWrite{Condition: keyindex.Condition{IfAbsent: true}}, status.ConditionFailed)
		writeLogKey(t, b, "appended", leader.KeyWrite{Change: leader.KeyTouch, Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Hour)}}, "")
		version := writeLogKey(t, b, "deleted", leader.KeyWrite{Value: []byte("1"), Condition: keyindex.Condition{IfAbsent: true}}, "").Version
		writeLogKey(t, b, "deleted", leader.KeyWrite{Change: leader.KeyDelete, Condition: keyindex.Condition{IfVersion: version}}, "")
		writeLogKey(t, b, "deleted", leader.KeyWrite{Change: leader.KeyTouch}, status.KeyNotFound)
		writeLogKey(t, b, "expiring", leader.KeyWrite{Value: []byte("1"), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(3 * time.Second)}}, "")
		once := leader.KeyWrite{Key: []byte("once"), Value: []byte("1")}
		if err := once.Identify([]byte("id")); err != nil {
			t.Fatal(err)
		}
		writeLogKey(t, b, "once", once, "")
		if err := first.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		writeLogKey(t, b, "expiring", leader.KeyWrite{Value: []byte("2"), Expiry: keyindex.Expiry{Keep: true}}, "")
		virtual.Sleep(time.Second)
		for _, m := range c.nodes {
			expectLogKeys(t, m.Broker, keys, "appended=a long value", "expiring=2", "once=1")
		}

		if err := first.Topics.Admin().MergeTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		if err := first.Close(); err != nil {
			t.Fatal(err)
		}
		virtual.Sleep(3 * time.Second)
		if !writeLogKey(t, b, "once", once, "").Repeated {
			t.Error("the new leader applied a message ID again")
		}
		for _, m := range c.nodes[1:] {
			expectLogKeys(t, m.Broker, keys, "appended=a long value", "once=1")
		}
		same(t, historyOf(t, b, "t", "deleted"), []string{"1", ""})
		same(t, historyOf(t, b, "t", "expiring"), []string{"1", "2"})
	})
}

func TestAppendConditionCountsDeletedAndExpiredRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), everySecond)
		createIndexed(t, b)
		for key, last := range map[string]leader.KeyWrite{"deleted": {Change: leader.KeyDelete}, "expired": {Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Second)}}} {
			version := writeLogKey(t, b, key, last, "").Version
			virtual.Sleep(time.Minute) // a cache would have purged the key
			writeLogKey(t, b, key, leader.KeyWrite{Condition: keyindex.Condition{IfVersion: version}}, status.ConditionFailed)
			_, err := appendIf(b, "t", keyindex.Condition{IfAbsent: true}, keyed(key, "v"))
			if status.CodeOf(err) != status.ConditionFailed || !strings.Contains(err.Error(), version) {
				t.Errorf("append to the %s key if absent: %v, want condition_failed with version %s", key, err, version)
			}
			if _, err := appendIf(b, "t", keyindex.Condition{IfVersion: version}, keyed(key, "v")); err != nil {
				t.Errorf("append to the %s key at its last version: %v", key, err)
			}
			writeLogKey(t, b, key, last, "")
			virtual.Sleep(2 * time.Second)
			writeLogKey(t, b, key, leader.KeyWrite{Condition: keyindex.Condition{IfAbsent: true}}, "")
		}
	})
}

func TestRemovedKeysOfIdleLogLeaveMemoryOfAllReplicas(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		b := c.nodes[0].Broker
		expectMemory := func(want int64) {
			t.Helper()
			virtual.Sleep(2 * time.Second)
			for i, m := range c.nodes {
				if got := m.Topics.KeyIndexBytes(); got != want || got < 0 {
					t.Errorf("the key indexes of node %d take %d bytes, want %d", i, got, want)
				}
			}
		}
		createIndexed(t, b)
		writeKeys(t, b, 70, leader.KeyWrite{Topic: "t", Value: []byte("old")})
		_, cursor := readAll(t, b, "t", logreader.Start{}, 0)
		put(t, b, "t", "kept", "v")
		virtual.Sleep(time.Second)
		for _, m := range c.nodes { // builds the followers' indexes
			if v, err := m.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "t", Key: []byte("0"), By: topics.Stale}); !v.Found {
				t.Fatalf("the stale read found nothing, error %v", err)
			}
		}
		trimBefore(t, b, atCursor(cursor))
		writeLogKey(t, b, "0", leader.KeyWrite{Change: leader.KeyTouch}, status.KeyNotFound)
		expectMemory(64 + int64(len("kept")))
		for _, m := range c.nodes {
			expectLogKeys(t, m.Broker, []string{"0", "kept"}, "kept=v")
		}
		if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"retention-age": "1s"}); err != nil {
			t.Fatal(err)
		}
		expectMemory(0)
	})
}

func TestTrimFreesFullKeyMemoryOfLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), everySecond, func(c *node.Config) { c.KeyIndexBytes = 650 })
		createIndexed(t, b)
		writeKeys(t, b, 10, leader.KeyWrite{Topic: "t"})
		virtual.Sleep(2 * time.Second)
		writeKeys(t, b, 10, leader.KeyWrite{Topic: "t", Change: leader.KeyDelete})
		writeLogKey(t, b, "new", leader.KeyWrite{Change: leader.KeyDelete}, status.LimitReached) // the tombstone would stay
		writeLogKey(t, b, "new", leader.KeyWrite{}, status.LimitReached)
		trimBefore(t, b, logreader.Start{Kind: logreader.StartEnd})
		virtual.Sleep(2 * time.Second)
		writeLogKey(t, b, "new", leader.KeyWrite{}, "")
	})
}

func TestConditionalPutSeesAppendOfItsDelivery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		createIndexed(t, b)
		d := boundDelivery(t, b, "t", 1, outbox.Effect{Kind: outbox.Append, Key: []byte("k"), Value: []byte("appended")})
		later := boundDelivery(t, b, "t", 2, outbox.Effect{Kind: outbox.Put, Key: []byte("k"), Value: []byte("put"), Condition: keyindex.Condition{IfAbsent: true}})
		d.Items = append(d.Items, later.Items...)
		if receipt, _ := deliverUntilDone(t, b, d); len(receipt.Held) > 0 || value(t, b, "t", "k") != "appended" {
			t.Errorf("the put missed the earlier append: %+v", receipt)
		}
		if res, err := b.Topics.Propose(t.Context(), catalog.PinLevel{Level: feature.Floor}); err != nil || !res.Repeated {
			t.Errorf("the put did not pin the feature level: %+v, %v", res, err)
		}
	})
}

func TestKeyWritesSpareTopicsOfStreams(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, catalog.RedisStreamTopic, map[string]string{"key-index": "true"})
	if _, err := write(b, leader.KeyWrite{Topic: catalog.RedisStreamTopic, Key: []byte("k")}); status.CodeOf(err) != status.WrongTopicType {
		t.Errorf("put = %v, want wrong_topic_type", err)
	}
	put := outbox.Effect{Kind: outbox.Put, Topic: outbox.Target{Name: catalog.RedisStreamTopic}, Key: []byte("k")}
	if err := b.Topics.Effects().Bind([]outbox.Effect{put}); status.CodeOf(err) != status.WrongTopicType {
		t.Errorf("put in a transaction = %v, want wrong_topic_type", err)
	}
}
