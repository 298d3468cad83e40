//go:build ci

package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/tiering"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/faultfs"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func TestFailingBucketIsUnavailableAndLocalDataIsServed(t *testing.T) {
	for text, fault := range map[string]faultbucket.Fault{
		"bucket unavailable":   {Kind: objstore.ErrUnavailable},
		"access denied":        {Kind: objstore.ErrDenied},
		"request rate limited": {Kind: objstore.ErrThrottled},
		"did not respond":      {Kind: objstore.ErrUnavailable, Delay: 11 * time.Second},
	} {
		// A topic that does not sync is the one for which missing records would count as a gap.
		synctest.Test(t, func(t *testing.T) {
			b := newTieredBroker(t, map[string]string{"local-bytes": "1", "fsync": "1ms"})
			b.write(3)
			b.expectStates("rru")
			_, end := readAll(t, b.Broker, "t", topicEnd, 0)
			b.bucket.Inject(func(objstore.Op, string) faultbucket.Fault { return fault })
			b.restart()
			began := time.Now()
			if b.write(2); time.Since(began) > 100*time.Millisecond {
				t.Errorf("a new leader took %v to acknowledge writes", time.Since(began))
			}
			got, _ := readAll(t, b.Broker, "t", atCursor(end), 0)
			same(t, got, b.want[15:])
			b.expectReadError(status.Unavailable, text)
			b.expectStates("rrull")
			virtual.Sleep(tierSettle)
			b.expectProblems("bucket_failing")
			awaitMetrics(t, b.Broker, map[string]float64{"quire_bucket_healthy": 0})
			start, _ := b.Logs.Resolve(t.Context(), "t", logreader.Start{})
			if lag, err := b.Logs.Lag(t.Context(), "t", start); err != nil || lag.Records != 25 || lag.Oldest == 0 {
				t.Errorf("lag %+v, %v; want 25 records", lag, err)
			}

			b.bucket.Inject(nil)
			virtual.Sleep(fault.Delay)
			b.expectStates("rrrru")
			b.expectRecords()
			b.expectProblems()
			b.expectNoStrayObjects()
		})
	}
}

func TestRetentionIgnoresFailedUploads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(2)
		b.expectStates("ru")
		b.bucket.Fail(objstore.ErrDenied, objstore.OpPut, objstore.OpDelete) // read-only or full
		b.write(2)
		// Failed uploads must not count as stored bytes, and must not be retried under ever new names.
		alterT(t, b.Broker, "retention-bytes", fmt.Sprint(topicT(t, b.Broker).Bytes()))
		b.expectStates("rrll")
		b.expectRecords()
		awaitMetrics(t, b.Broker, map[string]float64{"quire_bucket_retired_objects": 0, "quire_bucket_healthy": 0})
		alterT(t, b.Broker, "retention-age", "1s")
		virtual.Sleep(tierSettle)
		b.expectStates("")
		b.bucket.Inject(nil)
		b.expectNoStrayObjects()
	})
}

func TestObjectsAreDeletedOnlyAfterGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(4)
		b.expectStates("rrru")
		first := readBackward(t, b.Broker, logreader.BackwardRequest{Before: topicEnd})
		trimBefore(t, b.Broker, atCursor(first[10].Cursor))
		b.expectStates("ru")
		b.restart()
		if virtual.Sleep(tierGrace - 2*tierSettle); len(b.storedKeys()) != 4 {
			t.Fatalf("the bucket has %v within the grace period", b.storedKeys())
		}
		b.expectNoStrayObjects()
		got, gap := readForward(t, b.Broker, logreader.FetchRequest{Start: atCursor(first[0].Cursor)})
		if same(t, got, b.want[10:]); gap.Reason != logreader.GapTrim || gap.Records != 10 {
			t.Errorf("an old cursor had the gap %+v, want 10 trimmed records", gap)
		}
		if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		b.expectNoStrayObjects()
		awaitMetrics(t, b.Broker, map[string]float64{"quire_bucket_retired_objects": 0, "quire_tiered_bucket_bytes": 0})
	})
}

func TestDamagedObjectIsReplacedOrReportedButNeverSkipped(t *testing.T) {
	for name, damage := range map[string]func(b *tieredBroker, key string){
		"missing":   func(b *tieredBroker, key string) { b.bucket.Remove(key) },
		"truncated": func(b *tieredBroker, key string) { b.bucket.Set(key, b.bucket.Bytes(key)[:100]) },
		"replaced":  func(b *tieredBroker, key string) { b.bucket.Set(key, b.bucket.Bytes(b.key(1))) },
		"altered": func(b *tieredBroker, key string) {
			data := b.bucket.Bytes(key)
			data[batch.HeaderSize+1] ^= 1
			b.bucket.Set(key, data)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newTieredBroker(t, map[string]string{"local-bytes": "1GiB", "fsync": "1ms"})
				b.write(2)
				b.expectStates("uu")
				damage(b, b.key(0))
				alterT(t, b.Broker, "local-bytes", "1")
				b.expectStates("ru")
				b.expectRecords()
				b.expectNoStrayObjects()

				intact := b.bucket.Bytes(b.key(0))
				damage(b, b.key(0))
				b.restart()
				b.expectReadError(status.DataCorrupt, b.key(0))
				b.expectProblems("bucket_object_damaged")
				b.bucket.Set(b.key(0), intact)
				b.expectRecords()
				virtual.Sleep(2 * time.Minute)
				b.expectProblems()
			})
		})
	}
}

func TestCrashAtEachStepOfUploadLosesNothing(t *testing.T) {
	// Two segments take a put and two reads each. The crash comes with or without the effect of that operation.
	for step := range 2 * testscale.Pick(3, 6) {
		synctest.Test(t, func(t *testing.T) {
			b := newTieredBroker(t, map[string]string{})
			b.write(2)
			var operations atomic.Int64
			crashed := make(chan *vfs.MemFS, 1)
			b.injectTier(func(objstore.Op) faultbucket.Fault {
				n := int(operations.Add(1)) - 1
				if n < step/2 {
					return faultbucket.Fault{}
				}
				if n == step/2 {
					// The broker keeps running. If it wrote a heartbeat that the disk's copy lacks, the bucket would be contested.
					b.bucket.Fail(objstore.ErrUnavailable)
					crashed <- b.fs.CrashClone(vfs.CrashCloneCfg{})
				}
				return faultbucket.Fault{Kind: objstore.ErrUnavailable, Applied: n == step/2 && step%2 == 1}
			})
			alterT(t, b.Broker, "local-bytes", "1")
			disk := <-crashed
			virtual.Sleep(tierSettle) // nothing that it tries after the crash may matter
			_ = b.Close()
			b.bucket.Inject(nil)
			b.fs = disk
			b.restart()
			b.expectStates("ru")
			b.expectRecords()
			b.expectProblems()
			b.expectNoStrayObjects()
		})
	}
}

func TestTopicIsSplitOrDeletedDuringUpload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.injectTier(func(objstore.Op) faultbucket.Fault { return faultbucket.Fault{Delay: 100 * time.Millisecond} })
		b.write(2)
		virtual.Sleep(80 * time.Millisecond)
		if err := b.Topics.Admin().SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		b.expectStates("ru") // the children's failovers read the parent's last segment
		b.expectRecords()
		b.write(1)
		virtual.Sleep(80 * time.Millisecond)
		if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		b.expectNoStrayObjects()
	})
}

func TestClonedBrokerStopsDeletionsOnBothSides(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(3)
		b.expectStates("rru")
		clone := &tieredBroker{t: t, fs: b.fs.CrashClone(vfs.CrashCloneCfg{}), bucket: b.bucket, want: b.want}
		virtual.Sleep(100 * time.Millisecond)
		clone.restart()
		if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		clone.write(1)
		virtual.Sleep(tierGrace + 2*tierSettle)
		b.expectProblems("bucket_contested")
		clone.expectProblems("bucket_contested")
		clone.expectRecords()
	})
}

func TestInheritedObjectsAreDeletedByNeitherCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(3)
		b.expectStates("rru")
		owner := topicT(t, b.Broker).Info().Ranges[0].Segments[0].Object.Owner
		heir := func() *tieredBroker {
			h := &tieredBroker{t: t, fs: b.fs.CrashClone(vfs.CrashCloneCfg{}), bucket: b.bucket, want: b.want}
			h.restart()
			renew := catalog.PutBucket{Bucket: catalog.Bucket{Location: b.bucket.String(), Token: ident.NewIncarnation()}, Before: h.BucketRecord().Token}
			if _, err := h.Topics.Propose(t.Context(), renew); err != nil {
				t.Fatal(err)
			}
			return h
		}
		deleteTopic := func(b *tieredBroker) {
			if err := b.Topics.Admin().DeleteTopic(t.Context(), "t"); err != nil {
				t.Fatal(err)
			}
			virtual.Sleep(tierGrace + 3*tierSettle)
		}
		first, second := heir(), heir()
		deleteTopic(first)
		b.expectRecords()
		deleteTopic(b)
		b.expectProblems("bucket_shared")
		second.expectRecords()
		deleteTopic(second)
		if markers := b.bucket.Keys(tiering.HeirsPrefix(owner)); len(markers) > 0 {
			t.Errorf("markers %v are left", markers)
		}
		b.expectNoStrayObjects()
		b.expectProblems()
	})
}

// otherBucket is an empty bucket with another location.
type otherBucket struct{ *faultbucket.Bucket }

func (otherBucket) String() string { return "s3://memory/other" }

func TestWrongBucketIsUnavailableAndUnused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(2)
		b.expectStates("ru")
		other := otherBucket{faultbucket.New()}
		for text, bucket := range map[string]objstore.Bucket{"without --bucket": nil, "configured with the bucket s3://memory/other": other} {
			b.restart(func(c *node.Config) { c.Bucket = bucket })
			b.write(1)
			virtual.Sleep(tierSettle)
			b.expectReadError(status.Unavailable, text)
			b.expectProblems("bucket_misconfigured")
		}
		if keys := other.Keys(""); len(keys) > 0 {
			t.Errorf("the wrong bucket has %v", keys)
		}
		b.restart()
		b.expectStates("rrru")
		// Without a local limit, nothing more is uploaded and the objects stay readable.
		alterT(t, b.Broker, "local-bytes", "0")
		b.write(1)
		b.expectStates("rrrul")
		b.expectRecords()
	})
}

func TestLocalLimitsNeedBucketAndPlainLog(t *testing.T) {
	limit := map[string]string{"local-age": "1h"}
	_, err := open(t, vfs.NewMem()).Tenants.CreateTopic(t.Context(), "t", catalog.Log, limit)
	if status.CodeOf(err) != status.NotSupported || !strings.Contains(err.Error(), "--bucket") {
		t.Errorf("without a bucket: %v", err)
	}
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.Bucket = faultbucket.New() })
	if _, err := b.Tenants.CreateTopic(t.Context(), "t", catalog.Cache, limit); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("a cache: %v", err)
	}
}

func TestIdleReadersLagIsMeasuredWithoutRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(2)
		b.expectStates("ru")
		d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", MaxRecords: 2})
		at, decodeErr := cursors.Decode(d.Cursor)
		if err := errors.Join(err, decodeErr); err != nil {
			t.Fatal(err)
		}
		b.restart()
		reads := b.injectTier(slowBucket)
		for range 3 {
			if lag, err := b.Logs.Lag(t.Context(), "t", at); err != nil || lag.Records != 8 || lag.Estimated {
				t.Fatalf("lag %+v, %v; want 8 records", lag, err)
			}
		}
		if reads.Load() != 1 {
			t.Errorf("%d requests, want 1", reads.Load())
		}
	})
}

func TestBrokerClosesAtOnceWhileBucketHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, nil)
		b.write(2)
		b.expectStates("ru")
		b.bucket.Inject(func(objstore.Op, string) faultbucket.Fault { return faultbucket.Fault{Delay: time.Hour} })
		b.write(1)
		var reading sync.WaitGroup
		reading.Go(func() {
			if _, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t"}); status.CodeOf(err) != status.Unavailable {
				t.Errorf("the read ended with %v", err)
			}
		})
		virtual.Sleep(tierSettle)
		began := time.Now()
		_ = b.Close()
		if reading.Wait(); time.Since(began) > 0 {
			t.Errorf("closing took %v", time.Since(began))
		}
	})
}

func TestTieredClusterFailsOverAndGrowsWithoutBucket(t *testing.T) {
	inCluster(t, 0, func(t *testing.T, c *testCluster) {
		bucket := faultbucket.New()
		c.configure = func(cfg *node.Config) { cfg.Bucket = bucket }
		c.grow(3)
		first := c.nodes[0].Broker
		create(t, first, "t", map[string]string{"replicas": "3"})
		producer := batch.Producer{ID: randomProducerID(1), Session: 1}
		for i := range uint64(4) {
			expectProduce(t, first, "t", sequences(producer, 5*i+1, 5*i+5, "k"), "appended")
			if _, err := topicT(t, first).SealSegments(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		want, _ := readAll(t, first, "t", logreader.Start{}, 0)
		outdated := topicT(t, first).Info().Ranges[0]
		alterT(t, first, "local-bytes", "1")
		eventually(t, "the release", func() bool { return segmentStates(t, first) == "rrru" })

		// While the bucket is down, the leader fails and an empty node replaces it.
		var reads atomic.Int64
		bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
			if op == objstore.OpRead && strings.Contains(key, "/segments/") {
				reads.Add(1)
			}
			return faultbucket.Fault{Kind: objstore.ErrUnavailable}
		})
		leader := describe(t, first, "t").Leader
		gone := slices.IndexFunc(c.nodes, func(m *member) bool { return m.Host.NodeName() == leader })
		c.grow(1)
		_ = c.nodes[gone].Close()
		added := c.nodes[3].Broker
		expectProduce(t, added, "t", sequences(producer, 16, 20, "k"), "repeated")
		eventually(t, "the removal", func() bool { return added.Nodes.RemoveNode(t.Context(), leader) == nil })
		eventually(t, "the copy of the local segment", func() bool {
			return slices.ContainsFunc(describe(t, added, "t").Segments, func(s topics.SegmentDescription) bool {
				return s.InBucket && len(s.Nodes) == 3
			})
		})
		if states := segmentStates(t, added); reads.Load() > 0 || !strings.HasPrefix(states, "rrru") {
			t.Errorf("the segments are %q after %d reads of the bucket, want no change and no read", states, reads.Load())
		}
		if _, err := added.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t"}); status.CodeOf(err) != status.Unavailable {
			t.Errorf("a read of released records returned %v", err)
		}
		bucket.Inject(nil)
		expectFirstSegment(t, added, outdated)
		got, _ := readAll(t, added, "t", logreader.Start{}, 0)
		same(t, got, want)
	})
}

func TestFullDiskIsFreedWhenBucketReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		bucket.Fail(objstore.ErrUnavailable)
		b := open(t, faultfs.New(faultfs.Config{Capacity: 3 << 20}), func(c *node.Config) { c.Bucket = bucket })
		create(t, b, "t", map[string]string{"local-bytes": "1", "segment-bytes": "256KiB"})
		filler, acknowledged := strings.Repeat("x", 100<<10), 0
		err := produce(b, "t", filler)
		for ; err == nil && acknowledged < 60; err = produce(b, "t", filler) {
			acknowledged++
		}
		if status.CodeOf(err) != status.DiskFull {
			t.Fatalf("after %d batches of 100 KiB on 3 MiB: %v", acknowledged, err)
		}
		bucket.Inject(nil)
		eventually(t, "appends after the release", func() bool { return produce(b, "t", filler) == nil })
		if got, _ := readAll(t, b, "t", logreader.Start{}, 0); len(got) != acknowledged+1 {
			t.Errorf("%d records, want %d", len(got), acknowledged+1)
		}
	})
}

func TestReadWithCatalogEntryFromBeforeUploadFindsObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, map[string]string{})
		b.write(2)
		before := topicT(t, b.Broker).Info().Ranges[0]
		alterT(t, b.Broker, "local-bytes", "1")
		b.expectStates("ru")
		expectFirstSegment(t, b.Broker, before)
	})
}

// expectFirstSegment reads the first segment of the topic "t" with the given, outdated catalog entry.
func expectFirstSegment(t *testing.T, b *node.Broker, r *catalog.Range) {
	t.Helper()
	list, err := topicT(t, b).Log().Segments().ReadRange(r, 0, storage.Limit{Bytes: 1 << 20, Records: 100})
	if err != nil || len(slices.Concat(list.List...)) != int(r.Segments[0].Bytes) {
		t.Errorf("got %d batches and %v, want the %d bytes of the segment", len(list.List), err, r.Segments[0].Bytes)
	}
}
