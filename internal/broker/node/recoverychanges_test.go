//go:build ci

package node_test

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/backups"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/virtual"
)

// runManifests writes recovery manifests until the returned function is called.
func runManifests(t *testing.T, w *backups.Manifests, interval time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { w.Run(ctx, interval) })
	return func() {
		cancel()
		running.Wait()
	}
}

// recoverBroker opens a new broker from the owner's newest recovery manifest.
func recoverBroker(t *testing.T, bucket objstore.Bucket, owner ident.Incarnation, download bool) *node.Broker {
	t.Helper()
	fs := vfs.NewMem()
	if _, err := archive.RecoveryOf(bucket, owner).Restore(t.Context(), archive.Target{FS: fs, Path: "d", Download: download}); err != nil {
		t.Fatal(err)
	}
	return open(t, fs, func(c *node.Config) {
		if !download {
			c.Bucket = bucket
		}
	})
}

func TestRecoveryManifestsFollowChanges(t *testing.T) {
	const interval = time.Second
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, map[string]string{})
		virtual.Sleep(tierSettle)
		defer runManifests(t, b.Manifests, interval)()
		virtual.Sleep(interval / 2)
		expectNew := func(after string, intervals time.Duration, want int) {
			t.Helper()
			before := b.bucket.Keys("recovery/")
			virtual.Sleep(intervals * interval)
			got := slices.DeleteFunc(b.bucket.Keys("recovery/"), func(key string) bool { return slices.Contains(before, key) })
			if len(got) != want {
				t.Fatalf("after %s: %d new manifests, want %d", after, len(got), want)
			}
		}
		expectNew("no change", 3, 0)
		const metric = "quire_last_recovery_manifest_timestamp_seconds"
		if age := time.Since(time.UnixMicro(int64(scrape(t, b.Broker)[metric] * 1e6))); age > interval {
			t.Errorf("%s is %v old, although the manifest is current", metric, age)
		}
		produceAll(t, b.Broker, "t", []string{"a"})
		expectNew("a write", 3, 1)
		alterT(t, b.Broker, "retention-age", "1h")
		expectNew("a change of a setting", 3, 1)
		b.bucket.Fail(objstore.ErrUnavailable)
		produceAll(t, b.Broker, "t", []string{"b"})
		expectNew("a write during an outage", 2, 0)
		b.bucket.Inject(nil)
		expectNew("the outage", 3, 1)
		for _, key := range b.bucket.Keys(b.BucketRecord().Owner.String() + "/pieces/") {
			b.bucket.Remove(key)
		}
		expectNew("60 idle intervals", 60, 1)
		got, _ := readForward(t, recoverBroker(t, b.bucket, b.BucketRecord().Owner, true), logreader.FetchRequest{})
		same(t, got, []string{"a", "b"})

		for range 20 {
			produceAll(t, b.Broker, "t", []string{"c"})
			expectNew("a write", 1, 1)
		}
		if n := len(b.bucket.Keys("recovery/")); n < 10 || n >= 20 {
			t.Errorf("%d recovery manifests remain, want 10 to 19", n)
		}
	})
}

func TestWriteWatcherMissesNoWrite(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first := c.nodes[0].Broker
		create(t, first, "t", map[string]string{"replicas": "3"})
		// Only one of the three nodes leads the range, and each in turn watches.
		for i, m := range c.nodes {
			watcher := m.Topics.NewWriteWatcher()
			idle := func() bool {
				written, complete := watcher.Poll(t.Context())
				return complete && len(written) == 0
			}
			eventually(t, "the cluster is known to be idle", idle)
			if produceAll(t, first, "t", []string{"a"}); idle() {
				t.Errorf("node %d missed a write", i)
			}
			eventually(t, "the cluster is known to be idle", idle)
			produceAll(t, first, "t", []string{"b"})
			if c.nodes[(i+1)%len(c.nodes)].Topics.NewWriteWatcher().Poll(t.Context()); idle() {
				t.Errorf("node %d missed a write whose report another node has taken", i)
			}
		}
		if err := c.nodes[2].Close(); err != nil {
			t.Fatal(err)
		}
		watcher := first.Topics.NewWriteWatcher()
		for range 2 {
			if _, complete := watcher.Poll(t.Context()); complete {
				t.Error("a poll is complete although a node is down")
			}
		}
	})
}
