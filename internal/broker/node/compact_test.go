//go:build ci

package node_test

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/status"
)

func createSmall(t testing.TB, b *node.Broker, name string, typ catalog.TopicType) {
	t.Helper()
	if _, err := b.Tenants.CreateTopic(context.Background(), name, typ, map[string]string{"segment-bytes": "64KiB"}); err != nil {
		t.Fatal(err)
	}
}

func bytesOf(t testing.TB, b *node.Broker, topic string) uint64 {
	t.Helper()
	d, err := b.Health.DescribeTopic(context.Background(), topic)
	if err != nil {
		t.Fatal(err)
	}
	return d.Bytes()
}

// A cache with a few frequently overwritten keys stays small, and returns the right values during compaction
// and after a restart.
func TestOverwrittenCacheStaysSmall(t *testing.T) { synctest.Test(t, keepsItsSize) }

func keepsItsSize(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	createSmall(t, b, "c", catalog.Cache)
	const keys, limit = 20, 1 << 20
	cold := fmt.Sprintf("%01000d", 7)
	put(t, b, "c", "cold", cold)
	pad := fmt.Sprintf("%01000d", 0)
	newest := map[string]string{}
	for i := range 6000 {
		key := fmt.Sprint("k", i%keys)
		newest[key] = fmt.Sprint(i, pad)
		put(t, b, "c", key, newest[key])
		if i%7 == 0 {
			other := fmt.Sprint("k", i/7%keys)
			if got := value(t, b, "c", other); got != newest[other] && newest[other] != "" {
				t.Fatalf("%s is %.10s, want %.10s", other, got, newest[other])
			}
		}
		if i%500 == 0 {
			if got := value(t, b, "c", "cold"); got != cold {
				t.Fatalf("cold key = %.10s after %d writes", got, i)
			}
		}
	}
	eventually(t, "a log of few live bytes", func() bool { return bytesOf(t, b, "c") < limit/4 })
	check := func(when string) {
		t.Helper()
		for key, want := range newest {
			if got := value(t, b, "c", key); got != want {
				t.Errorf("%s: %s is %.10s, want %.10s", when, key, got, want)
			}
		}
		if got := value(t, b, "c", "cold"); got != cold {
			t.Errorf("%s: cold key = %.10s", when, got)
		}
	}
	check("after compaction")
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	b = open(t, fs)
	check("after a restart")
}

// read returns the records from a cursor to the end as "key value" strings, and the next cursor.
func read(t testing.TB, b *node.Broker, topic, cursor string, limit int) (list []string, next string) {
	t.Helper()
	start := logreader.Start{Kind: logreader.StartCursor, Cursor: cursor}
	if cursor == "" {
		start = logreader.Start{}
	}
	for {
		d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: topic, Start: start, MaxRecords: limit})
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range d.Slices {
			var r batch.Reader
			if err := r.Reset(s.Batch); err != nil {
				t.Fatal(err)
			}
			r.Skip(s.Skip)
			for range s.Take {
				if !r.Next() {
					t.Fatal("batch has too few records")
				}
				list = append(list, string(r.Record().Key)+" "+string(r.Record().Value[:min(4, len(r.Record().Value))]))
			}
		}
		start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
		if d.AtEnd {
			return list, d.Cursor
		}
	}
}

// A stream reader of a cache sees the newest value of each key once: the original, or a copy if the original
// was trimmed. A reader that has seen all originals sees no copies.
func TestCompactedStreamShowsEachValueOnce(t *testing.T) {
	// Disable automatic compaction, because a reader that hits a second gap may see a copy twice.
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.MaintenanceInterval = time.Hour })
	createSmall(t, b, "c", catalog.Cache)
	pad := fmt.Sprintf("%01000d", 0)
	const keys = 100
	for i := range keys {
		put(t, b, "c", fmt.Sprintf("cold%02d", i), "cold"+pad)
	}
	d, err := b.Logs.Fetch(context.Background(), logreader.FetchRequest{Topic: "c", MaxRecords: keys / 2})
	if err != nil {
		t.Fatal(err)
	}
	half := d.Cursor
	begun, all := read(t, b, "c", "", 1000)
	if len(begun) != keys {
		t.Fatalf("%d records before anything was compacted", len(begun))
	}
	for i := range 3000 {
		put(t, b, "c", "hot", fmt.Sprintf("%04d", i)+pad)
	}
	if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "nothing but copies", func() bool { return bytesOf(t, b, "c") < (keys+1)*1100 })
	count := func(list []string) (cold, doubled, newest int) {
		seen := map[string]int{}
		for _, rec := range list {
			seen[rec]++
			if seen[rec] > 1 {
				doubled++
			}
		}
		for rec := range seen {
			if strings.HasPrefix(rec, "cold") {
				cold++
			}
		}
		return cold, doubled, seen["hot 2999"]
	}
	for name, test := range map[string]struct {
		from string
		cold int
	}{"from the start": {"", keys}, "from the middle": {half, keys / 2}, "from behind them": {all, 0}} {
		for _, limit := range []int{1, 7, 1000} {
			list, _ := read(t, b, "c", test.from, limit)
			if cold, doubled, newest := count(list); cold != test.cold || doubled > 0 || newest != 1 {
				t.Errorf("%s by %d: %d cold values, want %d; %d twice; the newest value %d times", name, limit, cold, test.cold, doubled, newest)
			}
		}
	}
}

// A reader at the end of the log gets no gap, even after repeated compactions.
func TestCaughtUpReaderSeesNoCompactionGap(t *testing.T) {
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.MaintenanceInterval = time.Hour })
	createSmall(t, b, "c", catalog.Cache)
	for _, key := range []string{"a", "b", "a"} {
		put(t, b, "c", key, "1")
	}
	_, all := read(t, b, "c", "", 1000)
	for range 2 {
		start := describe(t, b, "c").Start
		if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a compacted cache", func() bool { return describe(t, b, "c").Start > start })
	}
	d, err := b.Logs.Fetch(t.Context(), logreader.FetchRequest{Topic: "c", Start: logreader.Start{Kind: logreader.StartCursor, Cursor: all}})
	if err != nil || d.Gap != nil || d.Records() != 0 {
		t.Errorf("%d records and a gap of %+v, %v", d.Records(), d.Gap, err)
	}
}

// fill writes each key once and returns the values by key.
func fill(t testing.TB, b *node.Broker, topic string, keys int) map[string]string {
	t.Helper()
	all := map[string]string{}
	pad := fmt.Sprintf("%01000d", 0)
	for i := range keys {
		key := fmt.Sprint("k", i)
		all[key] = fmt.Sprint(i, pad)
		put(t, b, topic, key, all[key])
	}
	return all
}

func checkAll(t testing.TB, b *node.Broker, topic, when string, all map[string]string) {
	t.Helper()
	for key, want := range all {
		if got := value(t, b, topic, key); got != want {
			t.Errorf("%s: %s is %.10s, want %.10s", when, key, got, want)
		}
	}
}

// A split range's log is deleted once all its descendants, including idle ones, have copied their live records.
func TestParentLogIsDeletedAfterCompaction(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	createSmall(t, b, "c", catalog.Cache)
	all := fill(t, b, "c", 200)
	for range 3 {
		if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Topics.Admin().MergeTopic(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	for i := range 1500 {
		all["k1"] = fmt.Sprint(i, all["k2"])
		put(t, b, "c", "k1", all["k1"])
	}
	gone := func() bool {
		d, err := b.Health.DescribeTopic(t.Context(), "c")
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range d.Ranges {
			if len(r.Children) > 0 && r.Bytes > 0 {
				return false
			}
		}
		return d.Bytes() < 600<<10
	}
	eventually(t, "the logs of ranges that were split are gone", gone)
	checkAll(t, b, "c", "after compaction", all)
	list, _ := read(t, b, "c", "", 7)
	if len(list) < len(all) {
		t.Errorf("stream from the start returned %d records for %d keys", len(list), len(all))
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	checkAll(t, open(t, fs), "c", "after a restart", all)
}

// A counter's index entry points to its first delta, so compaction can stop reading the segment after that.
func TestCompactionStopsAtLastLiveKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		metrics := prometheus.NewRegistry()
		b := open(t, vfs.NewMem(), func(c *node.Config) { c.Registry = metrics })
		createKeyed(t, b, "n", catalog.Counter)
		key := bytes.Repeat([]byte("k"), 1000)
		for range 2000 {
			if _, err := write(b, leader.KeyWrite{Topic: "n", Key: key, Change: leader.KeyAdd, Delta: 1}); err != nil {
				t.Fatal(err)
			}
		}
		whole := bytesOf(t, b, "n")
		if err := b.Topics.Admin().CompactTopic(t.Context(), "n"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a compacted counter", func() bool { return bytesOf(t, b, "n") < whole/100 })
		if read := counted(t, metrics, "quire_compaction_bytes_total"); read > int(whole/4) {
			t.Errorf("%d bytes of %d were read", read, whole)
		}
		if v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "n", Key: key, Sum: true}); err != nil || v.Sum != 2000 {
			t.Errorf("the sum is %d, %v", v.Sum, err)
		}
	})
}

func TestManualCompactionKeepsLiveData(t *testing.T) {
	b := open(t, vfs.NewMem())
	create(t, b, "log", nil)
	if err := b.Topics.Admin().CompactTopic(t.Context(), "log"); status.CodeOf(err) != status.WrongTopicType {
		t.Errorf("CompactTopic of a log = %v, want wrong_topic_type", err)
	}
	createKeyed(t, b, "n", catalog.Counter)
	const count, times = 10, 200
	for i := range count * times {
		if _, err := write(b, leader.KeyWrite{Topic: "n", Key: []byte(fmt.Sprint("k", i%count)), Change: leader.KeyAdd, Delta: 1}); err != nil {
			t.Fatal(err)
		}
	}
	usage := func() topics.KeyUsage {
		d, err := b.Health.DescribeTopic(t.Context(), "n")
		if err != nil || d.Keys == nil {
			t.Fatalf("%+v, %v", d, err)
		}
		return *d.Keys
	}
	before := usage()
	if before.Dead < 10*before.Live || before.Reclaimable != 0 {
		t.Errorf("before: %+v", before)
	}
	if err := b.Topics.Admin().CompactTopic(t.Context(), "n"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a compacted counter", func() bool { u := usage(); return u.Dead < before.Dead/10 && u.Reclaimable == 0 })
	for i := range count {
		v, err := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "n", Key: []byte(fmt.Sprint("k", i)), Sum: true})
		if err != nil || v.Sum != times {
			t.Errorf("k%d is %d, %v", i, v.Sum, err)
		}
	}
}

// A manual compaction succeeds even if the broker's catalog does not yet show the segment that it has just
// sealed.
func TestManualCompactionToleratesStaleCatalog(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		for i := range 10 {
			name := fmt.Sprint("c", i)
			createSmall(t, c.nodes[0].Broker, name, catalog.Cache)
			for range 3 {
				put(t, c.nodes[0].Broker, name, "k", "v")
			}
			if err := c.nodes[i%3].Topics.Admin().CompactTopic(t.Context(), name); err != nil {
				t.Fatal(err)
			}
			eventually(t, name+" compacted", func() bool { return describe(t, c.nodes[0].Broker, name).Start > 0 })
		}
	})
}

// An uncommitted put that overwrites a record being compacted does not abort the compaction.
func TestCompactionWaitsForInFlightPuts(t *testing.T) {
	c := newTestCluster(t, 3)
	b := c.nodes[0].Broker
	createKeyed(t, b, "c", catalog.Cache)
	put(t, b, "c", "k", "v")
	ctx, stop := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	defer writer.Wait()
	defer stop()
	writer.Go(func() {
		for ctx.Err() == nil {
			if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte("k"), Value: []byte("v")}); err != nil {
				t.Error(err)
				return
			}
		}
	})
	for range 20 {
		end := describe(t, b, "c").End
		if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a compacted cache", func() bool { return describe(t, b, "c").Start >= end })
	}
}

// Compaction works in a cluster, across a split and a failover.
func TestReplicatedCacheStaysSmall(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		createSmall(t, c.nodes[0].Broker, "c", catalog.Cache)
		all := fill(t, c.nodes[0].Broker, "c", 50)
		stale := kv.KeyRead{Topic: "c", Key: []byte("k30"), By: topics.Stale}
		for _, n := range c.nodes {
			eventually(t, "the follower has caught up", func() bool {
				got, err := n.Keys.ReadKey(t.Context(), stale)
				return err == nil && got.Found
			})
		}
		if err := c.nodes[1].Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
			t.Fatal(err)
		}
		for i := range 1200 {
			key := fmt.Sprint("k", i%7)
			all[key] = fmt.Sprint(i, all["k20"])
			put(t, c.nodes[i%3].Broker, "c", key, all[key])
			// A stale read may return an old value, but must not miss the key.
			got, err := c.nodes[(i+1)%3].Keys.ReadKey(t.Context(), stale)
			if err != nil || string(got.Value) != all["k30"] {
				t.Fatalf("k30 is %.20s at another broker: %v", got.Value, err)
			}
		}
		eventually(t, "a log of few live bytes on every store", func() bool {
			for _, n := range c.nodes {
				if bytesOf(t, n.Broker, "c") > 400<<10 {
					return false
				}
			}
			return true
		})
		checkAll(t, c.nodes[1].Broker, "c", "after compaction", all)
		if err := c.nodes[0].Close(); err != nil {
			t.Fatal(err)
		}
		eventually(t, "a value after its leader ended", func() bool {
			v, err := c.nodes[1].Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "c", Key: []byte("k20")})
			return err == nil && v.Found
		})
		checkAll(t, c.nodes[2].Broker, "c", "after a failover", all)
	})
}

// During compactions, splits and merges, gets return the newest value and a stream reader sees each key's
// changes in order, without duplicates.
func TestCompactionIsTransparentToClients(t *testing.T) {
	b := open(t, vfs.NewMem())
	createSmall(t, b, "c", catalog.Cache)
	all := fill(t, b, "c", 100)
	const writers, times, reshapes = 4, 1500, 60
	var busy sync.WaitGroup
	for w := range writers {
		busy.Go(func() {
			key, pad := fmt.Sprint("w", w), fmt.Sprintf("%0500d", 0)
			for i := range times {
				want := fmt.Sprintf("%04d%s", i, pad)
				if _, err := write(b, leader.KeyWrite{Topic: "c", Key: []byte(key), Value: []byte(want)}); err != nil {
					t.Errorf("put %d of %s: %v", i, key, err)
					return
				}
				if got, err := b.Keys.ReadKey(context.Background(), kv.KeyRead{Topic: "c", Key: []byte(key)}); err != nil || string(got.Value) != want {
					t.Errorf("%s is %.4s, want %.4s: %v", key, got.Value, want, err)
					return
				}
			}
		})
	}
	ended := make(chan struct{})
	go func() {
		busy.Wait()
		close(ended)
	}()
	cursor, followed := "", map[string]string{}
	for step := 0; ; step++ {
		var list []string
		list, cursor = read(t, b, "c", cursor, 300)
		for _, rec := range list {
			key, now, _ := strings.Cut(rec, " ")
			if old, again := followed[key]; again && now <= old && key[0] == 'w' {
				t.Errorf("stream delivered %s = %s after %s", key, now, old)
			}
			followed[key] = now
		}
		change := b.Topics.Admin().SplitTopic
		if step%2 == 1 {
			change = func(ctx context.Context, topic string, _ []byte) error {
				return b.Topics.Admin().MergeTopic(ctx, topic)
			}
		}
		if step < reshapes {
			if err := change(t.Context(), "c", nil); err != nil {
				t.Error(err)
			}
		}
		select {
		case <-ended:
		default:
			continue
		}
		break
	}
	list, _ := read(t, b, "c", cursor, 300)
	for _, rec := range list {
		key, now, _ := strings.Cut(rec, " ")
		followed[key] = now
	}
	for w := range writers {
		if got := followed[fmt.Sprint("w", w)]; got != fmt.Sprintf("%04d", times-1) {
			t.Errorf("the stream ends with %s of writer %d", got, w)
		}
	}
	checkAll(t, b, "c", "after all", all)
	eventually(t, "a log of few live bytes", func() bool { return bytesOf(t, b, "c") < 1<<20 })
	checkAll(t, b, "c", "after compaction", all)
}

// Copies match their originals even when the log is read in chunks into reused buffers.
func TestCompactionCopiesMatchOriginals(t *testing.T) {
	b := open(t, vfs.Default, func(c *node.Config) { c.Dir, c.MaintenanceInterval = t.TempDir(), time.Hour })
	createKeyed(t, b, "c", catalog.Cache)
	const batches, records = 64, 100
	want := func(i int) string { return strings.Repeat(fmt.Sprintf("%06d", i), 200) }
	for i := range batches {
		one := batch.NewBuilder(batch.Options{})
		for j := i * records; j < (i+1)*records; j++ {
			if err := one.Add(&batch.Record{Key: fmt.Append(nil, j), Value: []byte(want(j))}); err != nil {
				t.Fatal(err)
			}
		}
		done := make(chan error, 1)
		b.Topics.Produce(topics.ProduceRequest{Topic: "c", Batch: one.Finish()}, func(_ leader.Result, err error) { done <- err })
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
	if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the log begins with copies", func() bool { return describe(t, b, "c").Start >= batches*records })
	for i := range batches * records {
		if got := value(t, b, "c", fmt.Sprint(i)); got != want(i) {
			t.Fatalf("%d is %.20s…", i, got)
		}
	}
}

// The first child to finish compacting must not trim the parent's log while its sibling still needs it.
func TestParentLogStaysWhileChildNeedsIt(t *testing.T) {
	b := open(t, vfs.NewMem(), func(c *node.Config) { c.MaintenanceInterval = time.Hour })
	createSmall(t, b, "c", catalog.Cache)
	all := fill(t, b, "c", 200)
	if err := b.Topics.Admin().SplitTopic(t.Context(), "c", nil); err != nil {
		t.Fatal(err)
	}
	if err := b.Topics.Admin().CompactTopic(t.Context(), "c"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the log of the range that was split is gone", func() bool { return describe(t, b, "c").Bytes == 0 })
	checkAll(t, b, "c", "after compaction", all)
}

// A retried add returns its original sum even after its record was compacted away, so a counter can issue
// unique numbers.
func TestRetriedAddKeepsSumAfterCompaction(t *testing.T) {
	fs := vfs.NewMem()
	b := open(t, fs)
	createKeyed(t, b, "n", catalog.Counter)
	check := func(b *node.Broker, when string) {
		t.Helper()
		for sequence := range uint64(5) {
			r, err := write(b, leader.KeyWrite{
				Topic: "n", Key: []byte("k"), Change: leader.KeyAdd, Delta: 10,
				Number: leader.NumberOf(randomProducerID(1), 1, sequence+1, 0),
			})
			if want := 10 * int64(sequence+1); err != nil || r.Sum != want {
				t.Errorf("%s: add %d = %d, %v, want %d", when, sequence, r.Sum, err, want)
			}
		}
	}
	check(b, "at first")
	check(b, "again")
	end := describe(t, b, "n").End
	if err := b.Topics.Admin().CompactTopic(t.Context(), "n"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a compacted counter", func() bool { return describe(t, b, "n").Start >= end })
	check(b, "after a compaction")
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	check(open(t, fs), "after a restart")
}
