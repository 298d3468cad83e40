//go:build ci

package node_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

const year = 365 * 24 * time.Hour

// skewed is a single broker whose clock runs, but is off by skew. It has the cache "c" and the log "t".
type skewed struct {
	*node.Broker
	t    *testing.T
	fs   vfs.FS
	skew atomic.Int64
}

func withSkew(t *testing.T, skew time.Duration, test func(*testing.T, *skewed)) {
	synctest.Test(t, func(t *testing.T) {
		b := &skewed{t: t, fs: vfs.NewMem()}
		b.skew.Store(int64(skew))
		b.restart()
		createKeyed(t, b.Broker, "c", catalog.Cache)
		create(t, b.Broker, "t", map[string]string{"retention-age": "20s"})
		test(t, b)
	})
}

func (b *skewed) restart() {
	if b.Broker != nil {
		if err := b.Close(); err != nil {
			b.t.Fatal(err)
		}
	}
	b.Broker = open(b.t, b.fs, func(c *node.Config) {
		c.Clock = func() time.Time { return time.Now().Add(time.Duration(b.skew.Load())) }
		c.MaintenanceInterval = 200 * time.Millisecond
	})
}

func (b *skewed) put(key string, w leader.KeyWrite) {
	b.t.Helper()
	w.Topic, w.Key, w.Value = "c", []byte(key), []byte(key)
	if _, err := write(b.Broker, w); err != nil {
		b.t.Fatal(err)
	}
}

// expectKeys reads keys of one letter each. An absent key appears as "-".
func (b *skewed) expectKeys(keys, want string) {
	b.t.Helper()
	got := ""
	for _, key := range keys {
		got += value(b.t, b.Broker, "c", string(key))
	}
	if got != want {
		b.t.Errorf("keys are %s, want %s", got, want)
	}
}

func (b *skewed) expectRecords(want ...string) {
	b.t.Helper()
	got, _ := readAll(b.t, b.Broker, "t", logreader.Start{}, 0)
	same(b.t, got, want)
}

func TestKeysExpireOnTimeAfterClockIsSetBack(t *testing.T) {
	for _, skew := range []time.Duration{time.Minute, year} {
		for _, restart := range []bool{false, true} {
			withSkew(t, skew, func(t *testing.T, b *skewed) {
				// The log records the time at which x expires, and continues from there after a restart.
				b.put("x", leader.KeyWrite{Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(2*time.Second - time.Millisecond)}})
				b.put("o", leader.KeyWrite{Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(12 * time.Second)}})
				virtual.Sleep(2 * time.Second)
				b.expectKeys("xo", "-o")
				if b.skew.Store(0); restart {
					b.restart()
				}
				due := ident.TimestampOf(time.Now().Add(10 * time.Second))
				b.put("r", leader.KeyWrite{Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(10 * time.Second)}})
				b.put("a", leader.KeyWrite{Expiry: keyindex.Expiry{At: due}})
				records := batch.NewBuilder(batch.Options{})
				if err := records.Add(&batch.Record{Key: []byte("p"), Value: []byte("p"), Time: due, Expiry: due}); err != nil {
					t.Fatal(err)
				}
				expectProduce(t, b.Broker, "c", records.Finish(), "appended")
				virtual.Sleep(9 * time.Second)
				b.expectKeys("xorap", "-orap")
				page, err := b.Keys.ScanKeys(t.Context(), kv.KeyScan{Topic: "c"})
				if err != nil || len(page.Items) != 4 {
					t.Fatalf("scan returned %d keys and %v, want 4", len(page.Items), err)
				}
				for _, listed := range page.Items {
					read, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: listed.Key})
					if err != nil || read.Expiry != listed.Expiry || read.Expiry.Sub(due).Abs() > 100*time.Millisecond {
						t.Errorf("expiry of %s is off by %v, in a scan by %v: %v", listed.Key, read.Expiry.Sub(due), listed.Expiry.Sub(due), err)
					}
				}
				virtual.Sleep(2 * time.Second)
				b.expectKeys("xorap", "-----")
			})
		}
	}
}

// No time passes after the read, so no background work can have logged the expiry in its place.
func TestValueReadAsExpiredStaysExpiredAfterRestart(t *testing.T) {
	withSkew(t, time.Hour, func(_ *testing.T, b *skewed) {
		const ttl = 10*time.Minute + 100*time.Millisecond // between two rounds of maintenance
		b.put("x", leader.KeyWrite{Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(ttl)}})
		virtual.Sleep(ttl + time.Millisecond)
		b.expectKeys("x", "-")
		b.skew.Store(0)
		b.restart()
		b.expectKeys("x", "-")
	})
}

func TestIdleLogThatIsAheadKeepsTimeAcrossRestart(t *testing.T) {
	withSkew(t, year, func(_ *testing.T, b *skewed) {
		b.put("k", leader.KeyWrite{Expiry: keyindex.Expiry{TTL: keyindex.TTLOf(time.Minute)}})
		b.skew.Store(0)
		virtual.Sleep(30 * time.Second)
		b.restart()
		virtual.Sleep(35 * time.Second)
		b.expectKeys("k", "-")
	})
}

func TestCacheRangeThatIsAheadIsNotMerged(t *testing.T) {
	withSkew(t, 0, func(t *testing.T, b *skewed) {
		if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
			t.Fatal(err)
		}
		b.skew.Store(int64(time.Minute))
		b.put("k", leader.KeyWrite{})
		b.skew.Store(0)
		if err := b.Topics.Admin().MergeTopic(t.Context(), "c"); status.CodeOf(err) != status.InvalidArgument {
			t.Errorf("merge returned %v, want invalid_argument", err)
		}
		virtual.Sleep(2 * time.Minute)
		if err := b.Topics.Admin().MergeTopic(t.Context(), "c"); err != nil {
			t.Error(err)
		}
	})
}

func TestRetentionFollowsElapsedTimeAcrossClockSteps(t *testing.T) {
	for _, step := range []time.Duration{time.Minute, -time.Minute, year, -year} {
		for _, brief := range []bool{false, true} {
			withSkew(t, 0, func(t *testing.T, b *skewed) {
				produceAll(t, b.Broker, "t", []string{"before"})
				b.skew.Store(int64(step))
				virtual.Sleep(time.Second)
				if produceAll(t, b.Broker, "t", []string{"during"}); brief {
					b.skew.Store(0)
				}
				virtual.Sleep(18 * time.Second)
				b.expectRecords("before", "during")
				produceAll(t, b.Broker, "t", []string{"after"})
				virtual.Sleep(19 * time.Second)
				b.expectRecords("after")
				virtual.Sleep(3 * time.Second)
				b.expectRecords()
			})
		}
	}
}

func TestRetentionDeletesFutureRecordsAfterRestart(t *testing.T) {
	withSkew(t, year, func(t *testing.T, b *skewed) {
		produceAll(t, b.Broker, "t", []string{"future"})
		b.skew.Store(0)
		b.restart()
		virtual.Sleep(19 * time.Second)
		b.expectRecords("future")
		virtual.Sleep(4 * time.Second)
		b.expectRecords()
	})
}

func TestTieringFollowsElapsedTimeAcrossClockSteps(t *testing.T) {
	for _, step := range []time.Duration{year, -year} {
		synctest.Test(t, func(t *testing.T) {
			var skew atomic.Int64
			b := newTieredBroker(t, map[string]string{"local-age": "10s"})
			b.restart(func(c *node.Config) {
				c.Clock = func() time.Time { return time.Now().Add(time.Duration(skew.Load())) }
			})
			b.write(2)
			skew.Add(int64(step))
			b.expectStates("uu")
			virtual.Sleep(10 * time.Second)
			b.expectStates("ru")

			if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
				t.Fatal(err)
			}
			virtual.Sleep(tierSettle)
			skew.Add(int64(step))
			if virtual.Sleep(tierSettle); len(b.storedKeys()) != 2 {
				t.Fatalf("the bucket has %v within the grace period", b.storedKeys())
			}
			b.expectNoStrayObjects()
		})
	}
}
