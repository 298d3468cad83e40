//go:build ci

package node_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/auth/acl"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// keyBytes is the memory of one key of scatteredKey.
const keyBytes = 64 + 16

// scatteredKey returns the i-th of some keys whose order is unrelated to i.
func scatteredKey(i int) string { return fmt.Sprintf("%016x", uint64(i)*0x9e3779b97f4a7c15) }

func roomFor(keys int64) func(*node.Config) {
	return func(c *node.Config) { c.KeyIndexBytes, c.MaintenanceInterval = keys*keyBytes, time.Second }
}

func createEvicting(t *testing.T, b *node.Broker, name string) {
	t.Helper()
	if _, err := b.Tenants.CreateTopic(t.Context(), name, catalog.Cache, map[string]string{"when-full": "evict"}); err != nil {
		t.Fatal(err)
	}
}

// putUntilFull adds keys until one is rejected, and returns their number.
func putUntilFull(t *testing.T, b *node.Broker, topic string) int {
	t.Helper()
	synctest.Wait() // for maintenance that is due now, which would change the reservations halfway
	for n := 0; ; n++ {
		if _, err := write(b, leader.KeyWrite{Topic: topic, Key: []byte(scatteredKey(n))}); status.CodeOf(err) == status.LimitReached {
			return n
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

func TestFullCacheEvictsLeastRecentlyWrittenKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fit, offered = 200, 1000
		fs := vfs.NewMem()
		b := open(t, fs, roomFor(fit))
		createEvicting(t, b, "c")
		for i := range offered { // no time passes, so maintenance cannot help
			put(t, b, "c", scatteredKey(i), "v")
			if i%50 == 0 {
				put(t, b, "c", "rewritten", "v")
			}
			if used := b.Topics.KeyIndexBytes(); used > fit*keyBytes {
				t.Fatalf("the index takes %d bytes after %d keys", used, i)
			}
		}
		virtual.Sleep(2 * time.Second)
		oldest := offered
		for oldest > 0 && value(t, b, "c", scatteredKey(oldest-1)) == "v" {
			oldest--
		}
		if s, err := b.Health.ClusterStatus(t.Context()); offered-oldest < fit*3/4 || err != nil || len(s.Problems()) > 0 {
			t.Errorf("the newest %d keys are kept, with the problems %v and the error %v", offered-oldest, s.Problems(), err)
		}
		used := b.Topics.KeyIndexBytes()
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
		b = open(t, fs, roomFor(fit))
		for i := range offered {
			if kept := value(t, b, "c", scatteredKey(i)) == "v"; kept != (i >= oldest) {
				t.Fatalf("after a restart, key %d is kept: %t; the oldest key was %d", i, kept, oldest)
			}
		}
		if put(t, b, "c", "rewritten", value(t, b, "c", "rewritten")); value(t, b, "c", "rewritten") != "v" || b.Topics.KeyIndexBytes() != used {
			t.Errorf("the rewritten key is lost, or the index has %d bytes instead of %d", b.Topics.KeyIndexBytes(), used)
		}
	})
}

func TestEvictionSparesKeyWithUncommittedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), roomFor(100))
		createKeyed(t, b, "t", catalog.Cache)
		putUntilFull(t, b, "t")
		alterT(t, b, "when-full", "evict")
		put(t, b, "t", scatteredKey(0), "newest") // starts the eviction, before it commits
		virtual.Sleep(2 * time.Second)
		if oldest, second := value(t, b, "t", scatteredKey(0)), value(t, b, "t", scatteredKey(1)); oldest != "newest" || second != "-" {
			t.Errorf("the rewritten key has %q and the next one %q, want only the latter evicted", oldest, second)
		}
	})
}

func TestIdleEvictingCacheGivesWayToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), roomFor(320))
		createEvicting(t, b, "idle")
		createKeyed(t, b, "strict", catalog.Cache)
		for i := range 270 {
			put(t, b, "idle", scatteredKey(i), "v")
		}
		virtual.Sleep(time.Minute)
		if n := putUntilFull(t, b, "strict"); n != 320 {
			t.Errorf("the cache that rejects got %d keys, want all 320", n)
		}
		virtual.Sleep(20 * time.Second)
		if used := b.Topics.KeyIndexBytes() / keyBytes; used > 340 || value(t, b, "idle", scatteredKey(269)) != "v" {
			t.Errorf("%d keys are indexed, want 320 and the 20 newest of the idle cache", used)
		}
		put(t, b, "idle", "new", "v")
	})
}

func TestTenantCannotFillKeyMemoryOfAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), roomFor(200))
		for _, name := range []string{"acme", "beta"} {
			_, token, _ := b.Access.AccessEntries()
			if err := b.Access.PutAccess(t.Context(), catalog.Access{Name: acl.TenantEntry + name, Value: new(acl.Identity).Encode()}, token); err != nil {
				t.Fatal(err)
			}
			createKeyed(t, b, name+"/default/c", catalog.Cache)
		}
		virtual.Sleep(2 * time.Second)
		acme := putUntilFull(t, b, "acme/default/c")
		virtual.Sleep(2 * time.Second)
		if beta := putUntilFull(t, b, "beta/default/c"); beta != 50 || acme < 100 {
			t.Errorf("acme got %d keys and beta %d, want at least 100 and the guaranteed 50", acme, beta)
		}
	})
}

func TestBusyCachePurgesExpiredKeysBetweenTicks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), roomFor(500))
		createKeyed(t, b, "c", catalog.Cache)
		for i := range 1500 { // 440 keys are live at a time, and 200 more expire between two ticks
			if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte(scatteredKey(i)), Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(2100 * time.Millisecond)}}); err != nil {
				t.Fatalf("key %d: %v", i, err)
			}
			virtual.Sleep(5 * time.Millisecond)
		}
	})
}
