package node_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/membudget"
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
	"github.com/quirelog/quire/status"
)

const (
	tierGrace = 3 * time.Second
	// tierSettle is longer than a round of heartbeat and deletions, and than any pause after a failure.
	tierSettle = time.Second
)

// tieredBroker is a single broker with a bucket and the topic "t". It must run under synctest.
type tieredBroker struct {
	*node.Broker
	t      *testing.T
	fs     *vfs.MemFS
	bucket *faultbucket.Bucket
	// want lists the values that were acknowledged.
	want []string
}

// withTieredBroker runs a test on a topic that keeps as little as possible on the node, unless settings are given.
func withTieredBroker(t *testing.T, settings map[string]string, test func(*testing.T, *tieredBroker)) {
	synctest.Test(t, func(t *testing.T) {
		b := &tieredBroker{t: t, fs: vfs.NewCrashableMem(), bucket: faultbucket.New()}
		b.restart()
		if settings == nil {
			settings = map[string]string{"local-bytes": "1"}
		}
		create(t, b.Broker, "t", settings)
		test(t, b)
	})
}

// restart opens the broker again, which empties its cache.
func (b *tieredBroker) restart(change ...func(*node.Config)) {
	if b.Broker != nil {
		_ = b.Close()
	}
	b.Broker = open(b.t, b.fs, append([]func(*node.Config){func(c *node.Config) {
		c.Bucket, c.BucketGrace, c.Memory = b.bucket, tierGrace, membudget.Shares{Total: 128 << 20}
	}}, change...)...)
}

// write appends and seals the given number of small segments.
func (b *tieredBroker) write(segments int) {
	b.t.Helper()
	for range segments {
		values := numbers(len(b.want), len(b.want)+5)
		if err := produce(b.Broker, "t", values...); err != nil {
			b.t.Fatal(err)
		}
		if _, err := topicT(b.t, b.Broker).SealSegments(b.t.Context()); err != nil {
			b.t.Fatal(err)
		}
		b.want = append(b.want, values...)
	}
}

func alterT(t *testing.T, b *node.Broker, name, value string) {
	t.Helper()
	if _, err := b.Topics.AlterTopic(t.Context(), "t", map[string]string{name: value}); err != nil {
		t.Fatal(err)
	}
}

// segmentStates returns a letter for each sealed segment of the topic "t": local, uploaded or released.
func segmentStates(t *testing.T, b *node.Broker) (states string) {
	topic := topicT(t, b)
	topic.Refresh()
	for _, r := range topic.Info().Ranges {
		for _, g := range r.Segments {
			switch {
			case g.Released():
				states += "r"
			case g.Object.Committed():
				states += "u"
			default:
				states += "l"
			}
		}
	}
	return states
}

func (b *tieredBroker) expectStates(want string) {
	b.t.Helper()
	time.Sleep(tierSettle)
	if got := segmentStates(b.t, b.Broker); got != want {
		b.t.Fatalf("the segments are %q, want %q", got, want)
	}
}

func (b *tieredBroker) expectRecords() {
	b.t.Helper()
	got, gap := readForward(b.t, b.Broker, logreader.FetchRequest{})
	if same(b.t, got, b.want); gap != (logreader.Gap{}) {
		b.t.Fatalf("the read had the gap %+v", gap)
	}
}

func (b *tieredBroker) expectReadError(code status.Code, text string) {
	b.t.Helper()
	d, err := b.Fetch(b.t.Context(), logreader.FetchRequest{Topic: "t"})
	if status.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		b.t.Fatalf("got %d records, gap %+v and error %v; want %s with %q", d.Records(), d.Gap, err, code, text)
	}
}

// expectProblems compares the kinds of the problems in the cluster's status.
func (b *tieredBroker) expectProblems(want ...string) {
	b.t.Helper()
	s, err := b.ClusterStatus(b.t.Context())
	var got []string
	for _, p := range s.Problems() {
		got = append(got, p.Kind)
	}
	if err != nil || !slices.Equal(got, want) {
		b.t.Fatalf("problems %v, %v; want %v", s.Problems(), err, want)
	}
}

// key returns the name of the object of the i-th sealed segment.
func (b *tieredBroker) key(i int) string {
	return topicT(b.t, b.Broker).Info().Ranges[0].Segments[i].Object.Key()
}

func (b *tieredBroker) storedKeys() []string {
	return slices.DeleteFunc(b.bucket.Keys(""), func(key string) bool { return !strings.Contains(key, "/segments/") })
}

// expectNoStrayObjects waits for the grace period, and checks that the bucket has exactly the catalog's objects.
func (b *tieredBroker) expectNoStrayObjects() {
	b.t.Helper()
	time.Sleep(tierGrace + 2*tierSettle)
	var want []string
	if topic, err := b.Topics.Lookup("t"); err == nil {
		for o := range topic.Info().Objects() {
			want = append(want, o.Key())
		}
	}
	if slices.Sort(want); !slices.Equal(b.storedKeys(), want) {
		b.t.Fatalf("the bucket has %v, want %v", b.storedKeys(), want)
	}
}

// injectTier applies a fault to the operations on segment objects only, and counts the reads of them.
func (b *tieredBroker) injectTier(f func(objstore.Op) faultbucket.Fault) (reads *atomic.Int64) {
	reads = new(atomic.Int64)
	b.bucket.Inject(func(op objstore.Op, key string) faultbucket.Fault {
		if !strings.Contains(key, "/segments/") {
			return faultbucket.Fault{}
		}
		if op == objstore.OpRead {
			reads.Add(1)
		}
		return f(op)
	})
	return reads
}

func slowBucket(objstore.Op) faultbucket.Fault {
	return faultbucket.Fault{Delay: 50 * time.Millisecond}
}

func TestEveryKindOfReadWorksOnReleasedSegments(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		synctest.Test(t, func(t *testing.T) {
			b := open(t, vfs.NewMem(), func(c *node.Config) { c.Bucket = faultbucket.New() })
			all := writeReshapedTopic(t, b, rng)
			local := readBackward(t, b, logreader.BackwardRequest{Before: topicEnd})
			alterT(t, b, "local-age", "1s")
			time.Sleep(2 * tierSettle)
			if states := segmentStates(t, b); !strings.Contains(states, "r") || strings.Contains(states, "l") {
				t.Fatalf("the segments are %q, want all uploaded and some released", states)
			}
			same(t, itemValues(readBackward(t, b, logreader.BackwardRequest{Before: topicEnd})), valuesOf(all, nil))
			expectHistogram(t, b, all)
			for _, i := range []int{0, rng.IntN(len(all)), rng.IntN(len(all))} {
				got, _ := readForward(t, b, logreader.FetchRequest{Start: atCursor(local[i].Cursor), MaxRecords: 7})
				same(t, got, valuesOf(all[i:], nil))
				got, _ = readForward(t, b, logreader.FetchRequest{Start: atTime(all[i].time)})
				same(t, got, valuesOf(all, func(r appended) bool { return r.time >= all[i].time }))
				got, _ = readForward(t, b, logreader.FetchRequest{Filter: logreader.Filter{Key: []byte(all[i].key)}})
				same(t, got, valuesOf(all, func(r appended) bool { return r.key == all[i].key }))
				if found, err := topicT(t, b).Log().Record(t.Context(), local[i].ID); err != nil || string(found.Value) != all[i].value {
					t.Errorf("the ID of %s returned %q, %v", all[i].value, found.Value, err)
				}
			}
			start, _ := b.Resolve(t.Context(), "t", logreader.Start{})
			if lag, err := b.Lag(t.Context(), "t", start); err != nil || lag.Records != uint64(len(all)) || lag.Oldest != all[0].time {
				t.Errorf("lag %+v, %v; want %d records since %d", lag, err, len(all), all[0].time)
			}
			i := rng.IntN(len(all))
			trimBefore(t, b, atCursor(local[i].Cursor))
			got, _ := readForward(t, b, logreader.FetchRequest{})
			same(t, got, valuesOf(all[i:], nil))
		})
	})
}

func TestLargeTieredTopicNeedsLittleDiskMemoryAndRequests(t *testing.T) {
	const (
		mib                      = 1 << 20
		localBytes, segmentBytes = 2 * mib, 2 * mib
		records, valueBytes      = 700, 32 << 10 // ten times the local limit
	)
	settings := map[string]string{"local-bytes": fmt.Sprint(localBytes), "segment-bytes": fmt.Sprint(segmentBytes), "split-rate": "0"}
	withTieredBroker(t, settings, func(t *testing.T, b *tieredBroker) {
		filler, times := strings.Repeat("x", valueBytes), []ident.Timestamp{}
		for i := range records {
			times = append(times, expectProduce(t, b.Broker, "t", encode(fmt.Sprint(i, filler)), "appended").AppendTime)
			time.Sleep(time.Millisecond)
			if i%100 == 0 {
				// The limit may be exceeded by the open segment, and by a sealed one until its release.
				if used := segmentFileBytes(t, b.fs, "d"); used > localBytes+2*segmentBytes+mib {
					t.Fatalf("%d bytes of segment files after %d records", used, i)
				}
			}
		}
		time.Sleep(tierSettle)
		// read reads up to the given record, and checks every record and the cache's size.
		read := func(start logreader.Start, from, to, batch int) {
			for from < to {
				d, err := b.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: start, MaxRecords: min(batch, to-from)})
				if err != nil || d.Gap != nil || d.Records() == 0 {
					t.Errorf("at record %d: %d records, gap %+v, %v", from, d.Records(), d.Gap, err)
					return
				}
				for _, v := range values(t, d) {
					if prefix := fmt.Sprint(from); len(v) != len(prefix)+valueBytes || !strings.HasPrefix(v, prefix) {
						t.Errorf("record %d has the value %.10s", from, v)
					}
					from++
				}
				start = atCursor(d.Cursor)
			}
		}
		requests := func(f func()) int64 {
			b.restart()
			reads := b.injectTier(slowBucket)
			f()
			synctest.Wait()
			return reads.Load()
		}
		for name, start := range map[string]logreader.Start{"read": {}, "seek": atTime(times[200])} {
			n := requests(func() {
				if d, err := b.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: start}); err != nil || d.Records() == 0 {
					t.Errorf("%s: %d records, %v", name, d.Records(), err)
				}
			})
			if n > 3 {
				t.Errorf("the first record of a cold %s took %d requests, want at most 3", name, n)
			}
		}
		const oneSegment = segmentBytes / valueBytes
		one := requests(func() { read(logreader.Start{}, 0, oneSegment, 10) })
		ten := requests(func() {
			var readers sync.WaitGroup
			for i := range 10 {
				readers.Go(func() {
					time.Sleep(time.Duration(i) * 20 * time.Millisecond)
					read(logreader.Start{}, 0, oneSegment, 5+i)
				})
			}
			readers.Wait()
		})
		if float64(ten) > 1.2*float64(one) {
			t.Errorf("ten readers took %d requests and one reader %d, want at most 1.2 times as many", ten, one)
		}
		whole := requests(func() { read(logreader.Start{}, 0, records, records) })
		m := scrape(t, b.Broker)
		used, share := m["quire_memory_used_bytes bucket_reads"], m["quire_memory_share_bytes bucket_reads"]
		if fetched := m["quire_bucket_read_bytes_total"]; used == 0 || used > share || fetched > 1.05*m["quire_tiered_bucket_bytes"] {
			t.Errorf("the cache has %v of %v bytes after fetching %v of %v", used, share, fetched, m["quire_tiered_bucket_bytes"])
		}
		t.Logf("requests: %d for one reader, %d for ten, %d for the whole topic", one, ten, whole)
	})
}

// segmentFileBytes returns the size of the files below dir, except for the journal.
func segmentFileBytes(t *testing.T, fs vfs.FS, dir string) (n int64) {
	names, err := fs.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range names {
		switch info, err := fs.Stat(fs.PathJoin(dir, name)); {
		case err != nil, strings.Contains(name, "journal"):
		case info.IsDir():
			n += segmentFileBytes(t, fs, fs.PathJoin(dir, name))
		default:
			n += info.Size()
		}
	}
	return n
}

func TestFailingBucketIsUnavailableAndLocalDataIsServed(t *testing.T) {
	for text, fault := range map[string]faultbucket.Fault{
		"bucket unavailable":   {Kind: objstore.ErrUnavailable},
		"access denied":        {Kind: objstore.ErrDenied},
		"request rate limited": {Kind: objstore.ErrThrottled},
		"did not respond":      {Kind: objstore.ErrUnavailable, Delay: 11 * time.Second},
	} {
		// A topic that does not sync is the one for which missing records would count as a gap.
		withTieredBroker(t, map[string]string{"local-bytes": "1", "fsync": "1ms"}, func(t *testing.T, b *tieredBroker) {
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
			time.Sleep(tierSettle)
			b.expectProblems("bucket_failing")
			awaitMetrics(t, b.Broker, map[string]float64{"quire_bucket_healthy": 0})
			start, _ := b.Resolve(t.Context(), "t", logreader.Start{})
			if lag, err := b.Lag(t.Context(), "t", start); err != nil || lag.Records != 25 || lag.Oldest == 0 {
				t.Errorf("lag %+v, %v; want 25 records", lag, err)
			}

			b.bucket.Inject(nil)
			time.Sleep(fault.Delay)
			b.expectStates("rrrru")
			b.expectRecords()
			b.expectProblems()
			b.expectNoStrayObjects()
		})
	}
}

func TestRetentionIgnoresFailedUploads(t *testing.T) {
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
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
		time.Sleep(tierSettle)
		b.expectStates("")
		b.bucket.Inject(nil)
		b.expectNoStrayObjects()
	})
}

func TestObjectsAreDeletedOnlyAfterGracePeriod(t *testing.T) {
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
		b.write(4)
		b.expectStates("rrru")
		first := readBackward(t, b.Broker, logreader.BackwardRequest{Before: topicEnd})
		trimBefore(t, b.Broker, atCursor(first[10].Cursor))
		b.expectStates("ru")
		b.restart()
		if time.Sleep(tierGrace - 2*tierSettle); len(b.storedKeys()) != 4 {
			t.Fatalf("the bucket has %v within the grace period", b.storedKeys())
		}
		b.expectNoStrayObjects()
		got, gap := readForward(t, b.Broker, logreader.FetchRequest{Start: atCursor(first[0].Cursor)})
		if same(t, got, b.want[10:]); gap.Reason != logreader.GapTrim || gap.Records != 10 {
			t.Errorf("an old cursor had the gap %+v, want 10 trimmed records", gap)
		}
		if err := b.Topics.DeleteTopic(t.Context(), "t"); err != nil {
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
			withTieredBroker(t, map[string]string{"local-bytes": "1GiB", "fsync": "1ms"}, func(t *testing.T, b *tieredBroker) {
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
				b.bucket.Set(b.key(0), intact)
				b.expectRecords()
			})
		})
	}
}

func TestCrashAtEachStepOfUploadLosesNothing(t *testing.T) {
	// Two segments take a put and two reads each. The crash comes with or without the effect of that operation.
	for step := range 2 * testscale.Pick(3, 6) {
		withTieredBroker(t, map[string]string{}, func(t *testing.T, b *tieredBroker) {
			b.write(2)
			var operations atomic.Int64
			crashed := make(chan *vfs.MemFS, 1)
			b.injectTier(func(objstore.Op) faultbucket.Fault {
				n := int(operations.Add(1)) - 1
				if n < step/2 {
					return faultbucket.Fault{}
				}
				if n == step/2 {
					crashed <- b.fs.CrashClone(vfs.CrashCloneCfg{})
				}
				return faultbucket.Fault{Kind: objstore.ErrUnavailable, Applied: n == step/2 && step%2 == 1}
			})
			alterT(t, b.Broker, "local-bytes", "1")
			disk := <-crashed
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
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
		b.injectTier(func(objstore.Op) faultbucket.Fault { return faultbucket.Fault{Delay: 100 * time.Millisecond} })
		b.write(2)
		time.Sleep(80 * time.Millisecond)
		if err := b.Topics.SplitTopic(t.Context(), "t", nil); err != nil {
			t.Fatal(err)
		}
		b.expectStates("ru") // the children's failovers read the parent's last segment
		b.expectRecords()
		b.write(1)
		time.Sleep(80 * time.Millisecond)
		if err := b.Topics.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		b.expectNoStrayObjects()
	})
}

func TestClonedBrokerStopsDeletionsOnBothSides(t *testing.T) {
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
		b.write(3)
		b.expectStates("rru")
		clone := &tieredBroker{t: t, fs: b.fs.CrashClone(vfs.CrashCloneCfg{}), bucket: b.bucket, want: b.want}
		time.Sleep(100 * time.Millisecond)
		clone.restart()
		if err := b.Topics.DeleteTopic(t.Context(), "t"); err != nil {
			t.Fatal(err)
		}
		clone.write(1)
		time.Sleep(tierGrace + 2*tierSettle)
		b.expectProblems("bucket_contested")
		clone.expectProblems("bucket_contested")
		clone.expectRecords()
	})
}

func TestInheritedObjectsAreDeletedByNeitherCluster(t *testing.T) {
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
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
			if err := b.Topics.DeleteTopic(t.Context(), "t"); err != nil {
				t.Fatal(err)
			}
			time.Sleep(tierGrace + 3*tierSettle)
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
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
		b.write(2)
		b.expectStates("ru")
		other := otherBucket{faultbucket.New()}
		for text, bucket := range map[string]objstore.Bucket{"without --bucket": nil, "configured with the bucket s3://memory/other": other} {
			b.restart(func(c *node.Config) { c.Bucket = bucket })
			b.write(1)
			time.Sleep(tierSettle)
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
	_, err := open(t, vfs.NewMem()).CreateTopic(t.Context(), "t", catalog.Log, limit)
	if status.CodeOf(err) != status.NotSupported || !strings.Contains(err.Error(), "--bucket") {
		t.Errorf("without a bucket: %v", err)
	}
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.Bucket = faultbucket.New() })
	if _, err := b.CreateTopic(t.Context(), "t", catalog.Cache, limit); status.CodeOf(err) != status.InvalidArgument {
		t.Errorf("a cache: %v", err)
	}
}

func TestIdleReadersLagIsMeasuredWithoutRequests(t *testing.T) {
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
		b.write(2)
		b.expectStates("ru")
		d, err := b.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", MaxRecords: 2})
		at, decodeErr := cursors.Decode(d.Cursor)
		if err := errors.Join(err, decodeErr); err != nil {
			t.Fatal(err)
		}
		b.restart()
		reads := b.injectTier(slowBucket)
		for range 3 {
			if lag, err := b.Lag(t.Context(), "t", at); err != nil || lag.Records != 8 || lag.Estimated {
				t.Fatalf("lag %+v, %v; want 8 records", lag, err)
			}
		}
		if reads.Load() != 1 {
			t.Errorf("%d requests, want 1", reads.Load())
		}
	})
}

func TestBrokerClosesAtOnceWhileBucketHangs(t *testing.T) {
	withTieredBroker(t, nil, func(t *testing.T, b *tieredBroker) {
		b.write(2)
		b.expectStates("ru")
		b.bucket.Inject(func(objstore.Op, string) faultbucket.Fault { return faultbucket.Fault{Delay: time.Hour} })
		b.write(1)
		var reading sync.WaitGroup
		reading.Go(func() {
			if _, err := b.Fetch(t.Context(), logreader.FetchRequest{Topic: "t"}); status.CodeOf(err) != status.Unavailable {
				t.Errorf("the read ended with %v", err)
			}
		})
		time.Sleep(tierSettle)
		began := time.Now()
		_ = b.Close()
		if reading.Wait(); time.Since(began) > 0 {
			t.Errorf("closing took %v", time.Since(began))
		}
	})
}

func TestTieredClusterFailsOverAndGrowsWithoutBucket(t *testing.T) {
	t.Parallel()
	bucket := faultbucket.New()
	c := &testCluster{t: t, configure: func(cfg *node.Config) { cfg.Bucket = bucket }}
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
	gone := slices.IndexFunc(c.nodes, func(m *member) bool { return m.NodeName() == leader })
	c.grow(1)
	_ = c.nodes[gone].Close()
	added := c.nodes[3].Broker
	expectProduce(t, added, "t", sequences(producer, 16, 20, "k"), "repeated")
	eventually(t, "the removal", func() bool { return added.RemoveNode(t.Context(), leader) == nil })
	eventually(t, "the copy of the local segment", func() bool {
		return slices.ContainsFunc(describe(t, added, "t").Segments, func(s topics.SegmentDescription) bool {
			return s.InBucket && len(s.Nodes) == 3
		})
	})
	if states := segmentStates(t, added); reads.Load() > 0 || !strings.HasPrefix(states, "rrru") {
		t.Errorf("the segments are %q after %d reads of the bucket, want no change and no read", states, reads.Load())
	}
	if _, err := added.Fetch(t.Context(), logreader.FetchRequest{Topic: "t"}); status.CodeOf(err) != status.Unavailable {
		t.Errorf("a read of released records returned %v", err)
	}
	bucket.Inject(nil)
	expectFirstSegment(t, added, outdated)
	got, _ := readAll(t, added, "t", logreader.Start{}, 0)
	same(t, got, want)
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
	withTieredBroker(t, map[string]string{}, func(t *testing.T, b *tieredBroker) {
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
	list, err := topicT(t, b).Log().ReadRange(r, 0, storage.Limit{Bytes: 1 << 20, Records: 100})
	if err != nil || len(slices.Concat(list.List...)) != int(r.Segments[0].Bytes) {
		t.Errorf("got %d batches and %v, want the %d bytes of the segment", len(list.List), err, r.Segments[0].Bytes)
	}
}
