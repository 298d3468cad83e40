//go:build ci

package node_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
	"github.com/quirelog/quire/status"
)

// fullCache is a single broker whose cache "c" has filled its disk. The values are several times the disk's reserve.
type fullCache struct {
	*node.Broker
	t    *testing.T
	disk *faultfs.FS
	// keys is the number of keys, and keyBytes their least size.
	keys, keyBytes int
}

const fullCacheValueBytes = 8 << 10

func withFullCache(t *testing.T, ttl time.Duration, keyBytes int, test func(*testing.T, *fullCache)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := &fullCache{t: t, keyBytes: keyBytes, disk: faultfs.New(faultfs.Config{Capacity: 6 << 20})}
		c.start()
		if _, err := c.Tenants.CreateTopic(t.Context(), "c", catalog.Cache, nil); err != nil {
			t.Fatal(err)
		}
		for err := error(nil); status.CodeOf(err) != status.DiskFull; {
			if err = c.write(c.put(c.keys, ttl))[0].Err; err == nil {
				c.keys++
			} else if status.CodeOf(err) != status.DiskFull || strings.Contains(err.Error(), "replica") {
				t.Fatal(err)
			}
		}
		test(t, c)
	})
}

func (c *fullCache) start() {
	c.Broker = open(c.t, c.disk, func(cfg *node.Config) {
		cfg.MaintenanceInterval = 200 * time.Millisecond
		cfg.Store = storage.Config{JournalFileBytes: 128 << 10, JournalFiles: 2, BallastReserve: 128 << 10, MinFreeBytes: 1 << 20}
	})
}

func (c *fullCache) key(n int) []byte { return fmt.Appendf(nil, "%*d", c.keyBytes, n) }

func (c *fullCache) put(key int, ttl time.Duration) leader.KeyWrite {
	return leader.KeyWrite{Key: c.key(key), Value: make([]byte, fullCacheValueBytes), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(ttl)}}
}

func (c *fullCache) delete(key int) leader.KeyWrite {
	return leader.KeyWrite{Key: c.key(key), Change: leader.KeyDelete}
}

func (c *fullCache) write(ops ...leader.KeyWrite) []leader.KeyOutcome {
	done := make(chan struct{})
	b := kv.WriteBatch{Topic: "c", Ops: ops, Done: func() { close(done) }}
	c.Keys.WriteKeys(&b)
	<-done
	return b.Outcomes
}

func (c *fullCache) has(key int) bool {
	c.t.Helper()
	v, err := c.Keys.ReadKey(c.t.Context(), kv.KeyRead{Topic: "c", Key: c.key(key)})
	if err != nil {
		c.t.Fatal(err)
	}
	return v.Found
}

// takeFreeSpace acts as another program that fills the disk to the last byte.
func (c *fullCache) takeFreeSpace() {
	usage, _ := c.disk.GetDiskUsage("d")
	c.disk.SetCapacity(int64(usage.UsedBytes))
}

func (c *fullCache) expectWritesAfter(wait time.Duration) {
	c.t.Helper()
	virtual.Sleep(wait)
	if err := c.write(c.put(-1, 0))[0].Err; err != nil {
		c.t.Fatal(err)
	}
}

func TestFullDiskRejectsOnlyPutsOfMixedBatch(t *testing.T) {
	withFullCache(t, 0, 1, func(t *testing.T, c *fullCache) {
		ops := []leader.KeyWrite{c.delete(0), c.put(-1, 0), c.put(1, 0), c.delete(1), c.delete(2), c.put(-2, 0)}
		for i, out := range c.write(ops...) {
			if deletes := ops[i].Change == leader.KeyDelete; deletes && out.Err != nil || !deletes && status.CodeOf(out.Err) != status.DiskFull {
				t.Errorf("operation %d: %v", i, out.Err)
			}
		}
		for key := -2; key <= 3; key++ {
			if got := c.has(key); got != (key == 3) {
				t.Errorf("key %d exists: %v", key, got)
			}
		}
	})
}

// Less than half of the log is garbage, and the live values would not fit into the reserve.
func TestFullDiskCompactsLargeCacheAfterDeletes(t *testing.T) {
	for _, lastByte := range []bool{false, true} {
		t.Run(fmt.Sprint("lastByte=", lastByte), func(t *testing.T) {
			withFullCache(t, 0, 1, func(t *testing.T, c *fullCache) {
				if lastByte {
					if err := c.Close(); err != nil {
						t.Fatal(err)
					}
					c.takeFreeSpace()
					c.start()
				}
				for key := 0; key < c.keys; key += 3 {
					if err := c.write(c.delete(key))[0].Err; err != nil {
						t.Fatal(err)
					}
				}
				c.expectWritesAfter(5 * time.Second)
				for key := range c.keys {
					if got := c.has(key); got != (key%3 != 0) {
						t.Fatalf("key %d exists: %v", key, got)
					}
				}
			})
		})
	}
}

// The tombstones of all keys are larger than the reserve, so compaction must keep up with the deletes.
func TestFullDiskDeletesMoreKeysThanReserveHolds(t *testing.T) {
	for i := range testscale.Pick(1, 30) { // the deletes and the copies interleave differently each time
		t.Run(fmt.Sprint(i), deleteAllKeysOfFullCache)
	}
}

func deleteAllKeysOfFullCache(t *testing.T) {
	withFullCache(t, 0, 4<<10, func(t *testing.T, c *fullCache) {
		c.takeFreeSpace()
		for first := range 7 { // spread the deletes over all segments
			for key := first; key < c.keys; key += 7 {
				if err := c.write(c.delete(key))[0].Err; err != nil {
					t.Fatalf("key %d: %v", key, err)
				}
			}
		}
		c.expectWritesAfter(5 * time.Second)
	})
}

func TestFullDiskServesAndFreesExpiredValues(t *testing.T) {
	withFullCache(t, time.Second, 1, func(t *testing.T, c *fullCache) {
		c.takeFreeSpace()
		if virtual.Sleep(1100 * time.Millisecond); c.has(0) {
			t.Error("an expired key exists")
		}
		c.expectWritesAfter(30 * time.Second)
	})
}

// The tombstones of the expired keys are larger than the reserve, which must not stop retention.
func TestFullDiskIsFreedByRetentionOfCache(t *testing.T) {
	withFullCache(t, 0, 4<<10, func(t *testing.T, c *fullCache) {
		c.takeFreeSpace()
		if _, err := c.Topics.Admin().AlterTopic(t.Context(), "c", map[string]string{"retention-age": "1s"}); err != nil {
			t.Fatal(err)
		}
		c.expectWritesAfter(10 * time.Second)
		if c.has(0) {
			t.Error("the oldest key exists")
		}
	})
}

// Erasures, compaction and retention wait for that snapshot.
func TestIdleRangeWritesSnapshotThatFullDiskRejected(t *testing.T) {
	withFullCache(t, 0, 1, func(t *testing.T, c *fullCache) {
		c.disk.SetCapacity(0)
		c.expectWritesAfter(10 * time.Second)
		create(t, c.Broker, "t", nil)
		for i := range 50 { // the snapshot of these message IDs exceeds the disk's reserve
			b := batch.NewBuilder(batch.Options{})
			for j := range 1000 {
				if err := b.Add(&batch.Record{Headers: []record.Header{record.MessageID(fmt.Sprint(i, "-", j))}}); err != nil {
					t.Fatal(err)
				}
			}
			expectProduce(t, c.Broker, "t", b.Finish(), "appended")
		}
		c.takeFreeSpace()
		virtual.Sleep(5 * time.Second)
		topic := topicT(t, c.Broker)
		if _, err := topic.SealSegments(t.Context()); err != nil {
			t.Fatal(err)
		}
		survives := func() bool {
			info := topic.Info()
			return topic.ProducerStateSurvives(info, info.Ranges[0], info.Ranges[0].Open.Base)
		}
		if virtual.Sleep(5 * time.Second); survives() {
			t.Fatal("the full disk has accepted the snapshot")
		}
		c.disk.SetCapacity(0)
		eventually(t, "the snapshot", survives)
	})
}
