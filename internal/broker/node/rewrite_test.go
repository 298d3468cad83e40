//go:build ci

package node_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/record"
)

// changesPiece encodes records of the form KEY=VALUE. One without a value is a tombstone.
func changesPiece(mark batch.KafkaMark, changes ...string) []byte {
	b := batch.NewBuilder(batch.Options{Producer: new(mark.Producer())})
	for i, change := range changes {
		key, value, _ := strings.Cut(change, "=")
		if err := b.AddSequenced(&record.Record{Key: []byte(key), Value: []byte(value), Deleted: value == "", Time: time.Now()}, uint64(i+1)); err != nil {
			panic(err)
		}
	}
	return b.Finish()
}

func rewrittenTopic(t *testing.T, b *node.Broker) *topics.Topic {
	t.Helper()
	topic, err := b.Topics.Lookup("t")
	if err != nil {
		t.Fatal(err)
	}
	topic.Refresh()
	return topic
}

// sealedChanges returns the records in the sealed segments of the first range by their Kafka offsets.
func sealedChanges(t *testing.T, b *node.Broker) map[int]string {
	t.Helper()
	topic, found := rewrittenTopic(t, b), map[int]string{}
	cr := topic.Info().Ranges[0]
	for _, g := range cr.Segments {
		for raw, err := range topic.Log().Segments().Segment(cr, &g.OpenSegment).Scan(g.Base, g.End) {
			var r batch.Reader
			if err != nil || r.Reset(raw) != nil {
				t.Fatalf("segment %v is unreadable: %v", g.ID, err)
			}
			for h := r.Header(); h.Kind == batch.Data && r.Next(); {
				found[int(h.UserBefore)+int(r.Record().Offset-h.Base)] = fmt.Sprintf("%s=%s", r.Record().Key, r.Record().Value)
			}
		}
	}
	return found
}

func expectChanges(t *testing.T, b *node.Broker, want map[int]string) {
	t.Helper()
	if got := sealedChanges(t, b); !maps.Equal(got, want) {
		t.Fatalf("the log has %v, want %v", got, want)
	}
}

func sweepKeys(t *testing.T, b *node.Broker, keys ...string) {
	t.Helper()
	info, err := rewrittenTopic(t, b).SealSegments(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	erase := catalog.EraseKeys{Topic: info.ID, Last: info.LastErasure(), Token: ident.NewIncarnation()}
	for _, key := range keys {
		erase.Keys = append(erase.Keys, catalog.DigestKey(info.ID, []byte(key)))
	}
	if _, err := b.Topics.Propose(t.Context(), erase); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the sweep", func() bool { return rewrittenTopic(t, b).Info().Swept() > erase.Last })
}

func TestCompactedPartitionKeepsLastValuesAtTheirOffsets(t *testing.T) {
	for _, keysInMemory := range []int64{3, 1000} {
		synctest.Test(t, func(t *testing.T) {
			fs, random := vfs.NewMem(), rand.New(rand.NewPCG(1, 2))
			limit := func(c *node.Config) { c.Rewrite.MapBytes = keysInMemory * rewriteplan.KeyBytes }
			b := open(t, fs, limit)
			create(t, b, "t", map[string]string{"partitions": "1", "compact": "true", "compact-within": "1s", "tombstone-age": "2s"})
			want, last, end := map[int]string{}, map[string]int{}, 0
			for round := range 60 {
				var changes []string
				for i := range 1 + random.IntN(12) {
					key := fmt.Sprint("k", random.IntN(40))
					if at, ok := last[key]; ok {
						delete(want, at)
					}
					if changes, last[key] = append(changes, key), end+i; random.IntN(4) > 0 {
						changes[i] = fmt.Sprint(key, "=", end+i)
						want[end+i] = changes[i]
					}
				}
				expectOffset(t, end, partitionOf(t, b, "t", 0), changesPiece(sequence(end), changes...))
				if virtual.Sleep(time.Duration(random.IntN(1500)) * time.Millisecond); round%20 == 19 {
					virtual.Sleep(3 * time.Second)
					_ = b.Close()
					b = open(t, fs, limit)
					expectOffset(t, end, partitionOf(t, b, "t", 0), changesPiece(sequence(end), changes...)) // a retry of a compacted batch
				}
				end += len(changes)
			}
			virtual.Sleep(10 * time.Second)
			expectChanges(t, b, want)
			if got, _ := readAll(t, b, "t", logreader.Start{}, 3); len(got) != len(want) {
				t.Errorf("a stream has %d records, want %d", len(got), len(want))
			}
			settled := rewrittenTopic(t, b).Info().Ranges[0]
			if virtual.Sleep(time.Minute); rewrittenTopic(t, b).Info().Ranges[0] != settled || len(settled.Segments) > 6 {
				t.Errorf("the partition has %d segments, or is still being rewritten", len(settled.Segments))
			}
		})
	}
}

func TestCompactAfterAndTombstoneAgeKeepRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		create(t, b, "t", map[string]string{"partitions": "1", "compact": "true", "compact-within": "1s", "compact-after": "20s", "tombstone-age": "30s"})
		expectOffset(t, 0, partitionOf(t, b, "t", 0), changesPiece(sequence(0), "a=1", "b=1", "a"))
		virtual.Sleep(19 * time.Second)
		expectChanges(t, b, map[int]string{0: "a=1", 1: "b=1", 2: "a="})
		virtual.Sleep(30 * time.Second)
		expectChanges(t, b, map[int]string{1: "b=1", 2: "a="})
		virtual.Sleep(2 * time.Second)
		expectChanges(t, b, map[int]string{1: "b=1"})
	})
}

func TestTombstoneWaitsForNodeThatHasItsValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New()}
		c.grow(3)
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"partitions": "1", "compact": "true", "compact-within": "2s", "tombstone-age": "1s"})
		expectOffset(t, 0, partitionOf(t, b, "t", 0), changesPiece(sequence(0), "a=1", "b=1", "a"))
		_ = c.nodes[2].Close()
		virtual.Sleep(20 * time.Second)
		expectChanges(t, b, map[int]string{1: "b=1", 2: "a="})
		c.start(2)
		virtual.Sleep(20 * time.Second)
		_, _ = c.nodes[0].Close(), c.nodes[1].Close()
		expectChanges(t, c.nodes[2].Broker, map[int]string{1: "b=1"})
	})
}

// The replicas forget each replaced segment. That must not close the open one, whose ID is lower.
func TestOpenSegmentOutlivesManyReplacements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New()}
		c.grow(3)
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"partitions": "1"})
		expectOffset(t, 0, partitionOf(t, b, "t", 0), kafkaPiece(batch.KafkaMark{}, numbers(0, 150)...))
		for _, key := range numbers(0, 149) {
			sweepKeys(t, b, key)
		}
		began := time.Now()
		expectOffset(t, 150, partitionOf(t, b, "t", 0), kafkaPiece(batch.KafkaMark{}, numbers(150, 151)...))
		if took := time.Since(began); took > 100*time.Millisecond {
			t.Errorf("the append took %v", took)
		}
		got, _ := readAll(t, c.nodes[1].Broker, "t", logreader.Start{}, 0)
		same(t, got, numbers(149, 151))
	})
}

func TestErasedKeyLeavesKeyIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &testCluster{t: t, pipes: pipenet.New()}
		c.grow(3)
		b := c.nodes[0].Broker
		create(t, b, "t", map[string]string{"key-index": "true"})
		mixed := batch.NewBuilder(batch.Options{})
		for i, key := range []string{"ann", "bob", "ann", "eve", "ann"} {
			_ = mixed.AddRecord(&record.Record{Key: []byte(key), Value: fmt.Append(nil, i), Time: time.Now()})
		}
		expectProduce(t, b, "t", mixed.Finish(), "appended")
		expectProduce(t, b, "t", keyed("ann", "5"), "appended")
		before, _ := b.Keys.ReadKey(t.Context(), kv.KeyRead{Topic: "t", Key: []byte("eve")})
		sweepKeys(t, b, "ann")
		virtual.Sleep(time.Second)
		page, err := b.Keys.ScanKeys(t.Context(), kv.KeyScan{Topic: "t"})
		if err != nil || len(page.Items) != 2 || string(page.Items[0].Value) != "1" || page.Items[1].Version != before.Version {
			t.Fatalf("the scan returned %+v, %v", page, err)
		}
		if _, err := appendIf(b, "t", keyindex.Condition{IfAbsent: true}, keyed("ann", "6")); err != nil {
			t.Fatal(err)
		}
		same(t, historyOf(t, c.nodes[1].Broker, "t", "ann"), []string{"6"})
		same(t, historyOf(t, c.nodes[1].Broker, "t", "eve"), []string{"3"})
	})
}

func TestSmallSegmentsAreMergedAndStillExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem(), func(c *node.Config) { c.MaintenanceInterval = 200 * time.Millisecond })
		create(t, b, "t", map[string]string{"partitions": "1", "segment-age": "1s", "retention-age": "200s"})
		for i := range 300 {
			expectOffset(t, i, partitionOf(t, b, "t", 0), kafkaPiece(sequence(i), numbers(i, i+1)...))
			virtual.Sleep(2 * time.Second)
		}
		cr := rewrittenTopic(t, b).Info().Ranges[0]
		if kept := 300 - cr.UserBefore; len(cr.Segments) > 33 || kept < 99 || kept > 126 {
			t.Errorf("%d records are kept in %d segments", kept, len(cr.Segments))
		}
		expectEveryOffset(t, partitionOf(t, b, "t", 0), int(cr.UserBefore), 300)
	})
}

func TestQuietPartitionSealsOneSegmentADay(t *testing.T) {
	for age, want := range map[string][]int{"1h": {1, 2}, "2h": {16, 24}} {
		synctest.Test(t, func(t *testing.T) {
			b := open(t, vfs.NewMem(), func(c *node.Config) { c.MaintenanceInterval = 10 * time.Minute })
			create(t, b, "t", map[string]string{"partitions": "1", "segment-age": age})
			for i := range 49 {
				expectOffset(t, i, partitionOf(t, b, "t", 0), kafkaPiece(batch.KafkaMark{}, "v1"))
				virtual.Sleep(time.Hour)
			}
			if n := len(rewrittenTopic(t, b).Info().Ranges[0].Segments); n < slices.Min(want) || n > slices.Max(want) {
				t.Errorf("segment-age=%s sealed %d segments in two days, want %v", age, n, want)
			}
		})
	}
}

func TestDeleteOfMovedKeyOutlivesItsOldValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := open(t, vfs.NewMem())
		create(t, b, "t", map[string]string{"partitions": "1", "compact": "true", "compact-within": "1s", "tombstone-age": "1s"})
		write := func(keys []string, value string) {
			changes := batch.NewBuilder(batch.Options{})
			for _, key := range keys {
				_ = changes.AddRecord(&record.Record{Key: []byte(key), Value: []byte(value), Deleted: value == "", Time: time.Now()})
			}
			expectProduce(t, b, "t", changes.Finish(), "appended")
		}
		write(numbers(0, 20), "old")
		if _, err := b.Topics.Admin().AlterTopic(t.Context(), "t", map[string]string{"partitions": "4"}); err != nil {
			t.Fatal(err)
		}
		write(numbers(0, 40), "")
		virtual.Sleep(10 * time.Second)
		got, _ := readAll(t, b, "t", logreader.Start{}, 0)
		if moved := slices.Index(got, ""); moved <= 0 || len(got) != 2*moved {
			t.Errorf("got %q, want the values of the moved keys, and a delete for each of them", got)
		}
	})
}
