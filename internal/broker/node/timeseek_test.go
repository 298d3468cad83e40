//go:build ci

package node_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/internal/testing/faultbucket"
	"github.com/quirelog/quire/internal/testing/pipenet"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

// timedRecords is the times of the records in the only partition of the topic "t", by offset.
type timedRecords []ident.Timestamp

// write appends the given number of sealed segments. Each has Kafka records with unordered times, and a native record.
func (w *timedRecords) write(t *testing.T, b *node.Broker, segments int) {
	t.Helper()
	for range segments {
		random := rand.New(rand.NewPCG(1, uint64(len(*w))))
		var values []string
		for range 5 {
			at := 1000 * (len(*w) + random.IntN(12))
			*w, values = append(*w, ident.Timestamp(at)), append(values, fmt.Sprint("v", at))
		}
		expectOffset(t, len(*w)-5, partitionOf(t, b, "t", 0), kafkaPiece(batch.KafkaMark{}, values...))
		produceAll(t, b, "t", []string{"native"})
		*w = append(*w, 1)
		if _, err := topicT(t, b).SealSegments(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// expectSeeks compares a seek to each millisecond, and to the highest time, with a scan from the offset start.
func (w timedRecords) expectSeeks(t *testing.T, b *node.Broker, start int) {
	t.Helper()
	p := partitionOf(t, b, "t", 0)
	if err := p.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	scan := func(target ident.Timestamp) logreader.TimeMatch {
		if i := slices.IndexFunc(w[start:], func(at ident.Timestamp) bool { return at >= target }); i >= 0 {
			return logreader.TimeMatch{Offset: int64(start + i), Time: w[start+i]}
		}
		return logreader.TimeMatch{Offset: -1}
	}
	highest := slices.Max(w[start:])
	for target := ident.Timestamp(0); target <= highest+1000; target += 1000 {
		if got, err := p.SeekRecordTime(t.Context(), target); err != nil || got != scan(target) {
			t.Fatalf("time %d is at %+v, want %+v; error %v", target, got, scan(target), err)
		}
	}
	if got, err := p.SeekHighestTime(t.Context()); err != nil || got != scan(highest) {
		t.Fatalf("the highest time is at %+v, want %+v; error %v", got, scan(highest), err)
	}
}

// unsummarized returns the number of sealed segments of the topic "t" that have user records but no time summary.
func unsummarized(t *testing.T, b *node.Broker) (n int) {
	topicT(t, b).Refresh()
	for _, g := range partitionOf(t, b, "t", 0).Range().Segments {
		if g.Users > 0 && g.Times == nil {
			n++
		}
	}
	return n
}

func TestSeekByTimeIsExactOnEveryNodeBeforeAndAfterSummaries(t *testing.T) {
	inCluster(t, 4, func(t *testing.T, c *testCluster) {
		first := c.nodes[0].Broker
		create(t, first, "t", map[string]string{"partitions": "1"})
		var w timedRecords
		w.write(t, first, 4)
		for _, m := range c.nodes { // one has no replica
			w.expectSeeks(t, m.Broker, 0)
		}
		w.write(t, first, 2)
		if err := partitionOf(t, c.nodes[1].Broker, "t", 0).Trim(t.Context(), 8); err != nil {
			t.Fatal(err)
		}
		c.partition(c.nodes[0]) // the other replicas take over its summaries
		eventually(t, "the summaries", func() bool { return unsummarized(t, c.nodes[1].Broker) == 0 })
		eventually(t, "a new leader", func() bool { return partitionOf(t, c.nodes[1].Broker, "t", 0).Sync(t.Context()) == nil })
		for _, m := range c.nodes[1:] {
			w.expectSeeks(t, m.Broker, 8)
		}
	})
}

func TestSummariesSpareSeeksTheBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTieredBroker(t, map[string]string{"partitions": "1", "local-bytes": "1"})
		var w timedRecords
		w.write(t, b.Broker, 12)
		virtual.Sleep(2 * tierSettle)
		if b.restart(); !strings.HasPrefix(segmentStates(t, b.Broker), strings.Repeat("r", 11)) || unsummarized(t, b.Broker) > 0 {
			t.Fatalf("the segments are %q, and %d have no summary", segmentStates(t, b.Broker), unsummarized(t, b.Broker))
		}
		b.injectTier(func(objstore.Op) faultbucket.Fault { return faultbucket.Fault{Kind: objstore.ErrUnavailable} })
		p := partitionOf(t, b.Broker, "t", 0)
		if got, err := p.SeekRecordTime(t.Context(), slices.Max(w)+1); err != nil || got.Offset != -1 {
			t.Errorf("a seek past all records returned %+v and %v, although it needs no object", got, err)
		}
		if got, err := p.SeekRecordTime(t.Context(), 20_000); status.CodeOf(err) != status.Unavailable {
			t.Errorf("a seek into the unavailable bucket returned %+v and %v", got, err)
		}
		b.bucket.Inject(nil)
		virtual.Sleep(10 * tierSettle)
		w.expectSeeks(t, b.Broker, 0)
	})
}

func TestHistoryInBucketIsSummarizedAfterUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		bucket := faultbucket.New()
		c := &testCluster{t: t, pipes: pipenet.New(), configure: func(cfg *node.Config) { cfg.Bucket = bucket }}
		c.grow(1)
		b := c.nodes[0].Broker
		// register adds a node that never runs, and sets its feature level.
		absent := catalog.Node{Store: ident.NewIncarnation(), Name: "old", Peer: "old:1", Listen: "old:2"}
		register := func(level feature.Level) {
			before := absent.Process
			absent.Process, absent.Attrs = ident.NewIncarnation(), map[string]string{"_quire.level": fmt.Sprint(level)}
			if _, err := b.Topics.Propose(t.Context(), catalog.PutNode{Node: absent, Before: before}); err != nil {
				t.Fatal(err)
			}
		}
		create(t, b, "t", map[string]string{"partitions": "1", "local-bytes": "1", "replicas": "1"})
		register(feature.TimeSummaries.Level() - 1)
		var w timedRecords
		w.write(t, b, 6)
		eventually(t, "the release", func() bool { return strings.HasPrefix(segmentStates(t, b), "rrrrr") })
		if n := unsummarized(t, b); n != 6 {
			t.Fatalf("%d segments have no summary, want all 6 while a node could not read one", n)
		}
		w.expectSeeks(t, b, 0)
		register(feature.Latest)
		eventually(t, "the summaries", func() bool { return unsummarized(t, b) == 0 })
		w.expectSeeks(t, b, 0)
	})
}
