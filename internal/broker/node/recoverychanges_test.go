package node_test

import (
	"context"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/archive"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/storage/objstore"
)

// runManifests writes recovery manifests until the returned function is called.
func runManifests(t *testing.T, w *node.RecoveryManifests, interval time.Duration) (stop func()) {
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
		time.Sleep(tierSettle)
		defer runManifests(t, b.NewRecoveryManifests(), interval)()
		time.Sleep(interval / 2)
		expectNew := func(after string, intervals time.Duration, want int) {
			t.Helper()
			before := b.bucket.Keys("recovery/")
			time.Sleep(intervals * interval)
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

func TestRecoveryManifestAsksOnlyWrittenTopicsForTheirEnds(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		first := c.nodes[0].Broker
		create(t, first, "t", map[string]string{"replicas": "3"})
		produceAll(t, first, "t", []string{"a"})
		var sources []*node.RecoveryManifests
		for _, m := range c.nodes {
			sources = append(sources, m.NewRecoveryManifests())
		}
		// end returns the end of the topic as a manifest would find it, and whether it was known without asking the leader.
		end := func(w *node.RecoveryManifests) (ident.Offset, bool) {
			t.Helper()
			state, _, err := w.Catalog(t.Context(), "t")
			if err != nil {
				t.Fatal(err)
			}
			info, _ := state.Topic(topicT(t, first).ID())
			q := archive.Span{Topic: info.ID, Range: info.Ranges[0].ID, Segment: info.Ranges[0].Open.ID, From: math.MaxUint64}
			_, idle := w.KnownEnd(q)
			res, err := w.Records(t.Context(), q)
			if err != nil {
				t.Fatal(err)
			}
			return res.End, idle
		}
		// Only one of the three nodes leads the range, and each in turn writes the manifests.
		for i, w := range sources {
			before, _ := end(w)
			eventually(t, "the topic is known to be idle", func() bool {
				_, idle := end(w)
				return idle
			})
			produceAll(t, first, "t", []string{"b"})
			after, idle := end(w)
			if after <= before || idle {
				t.Errorf("node %d: the end moved from %d to %d after a write, and idle is %t", i, before, after, idle)
			}
			// Another node takes the report of this write.
			produceAll(t, first, "t", []string{"c"})
			end(sources[(i+1)%len(sources)])
			if last, _ := end(w); last <= after {
				t.Errorf("node %d: the end stayed at %d after a write", i, last)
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
