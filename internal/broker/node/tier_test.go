//go:build ci

package node_test

import (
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
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/virtual"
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

// newTieredBroker creates the topic with the given settings. If they are nil, it keeps as little as possible on the node.
func newTieredBroker(t *testing.T, settings map[string]string) *tieredBroker {
	b := &tieredBroker{t: t, fs: vfs.NewCrashableMem(), bucket: faultbucket.New()}
	b.restart()
	if settings == nil {
		settings = map[string]string{"local-bytes": "1"}
	}
	create(t, b.Broker, "t", settings)
	return b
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
	if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{name: value}); err != nil {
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
	virtual.Sleep(tierSettle)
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
	d, err := b.Logs.Fetch(b.t.Context(), logreader.FetchRequest{Topic: "t"})
	if status.CodeOf(err) != code || !strings.Contains(err.Error(), text) {
		b.t.Fatalf("got %d records, gap %+v and error %v; want %s with %q", d.Records(), d.Gap, err, code, text)
	}
}

// expectProblems compares the kinds of the problems in the cluster's status.
func (b *tieredBroker) expectProblems(want ...string) {
	b.t.Helper()
	s, err := b.Health.ClusterStatus(b.t.Context())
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
	virtual.Sleep(tierGrace + 2*tierSettle)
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
			virtual.Sleep(2 * tierSettle)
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
				if found, err := topicT(t, b).Log().Browser().Record(t.Context(), local[i].ID); err != nil || string(found.Value) != all[i].value {
					t.Errorf("the ID of %s returned %q, %v", all[i].value, found.Value, err)
				}
			}
			start, _ := b.Logs.Resolve(t.Context(), "t", logreader.Start{})
			if lag, err := b.Logs.Lag(t.Context(), "t", start); err != nil || lag.Records != uint64(len(all)) || lag.Oldest != all[0].time {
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
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, settings)
		filler, times := strings.Repeat("x", valueBytes), []ident.Timestamp{}
		for i := range records {
			times = append(times, expectProduce(t, b.Broker, "t", encode(fmt.Sprint(i, filler)), "appended").AppendTime)
			virtual.Sleep(time.Millisecond)
			if i%100 == 0 {
				// The limit may be exceeded by the open segment, and by a sealed one until its release.
				if used := segmentFileBytes(t, b.fs, "d"); used > localBytes+2*segmentBytes+mib {
					t.Fatalf("%d bytes of segment files after %d records", used, i)
				}
			}
		}
		virtual.Sleep(tierSettle)
		// read reads up to the given record, and checks every record and the cache's size.
		read := func(start logreader.Start, from, to, batch int) {
			for from < to {
				d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: start, MaxRecords: min(batch, to-from)})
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
				if d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "t", Start: start}); err != nil || d.Records() == 0 {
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
