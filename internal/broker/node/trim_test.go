//go:build ci

package node_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/testing/virtual"
	"github.com/quirelog/quire/status"
)

func trimBefore(t *testing.T, b *node.Broker, before logreader.Start) topics.TrimResult {
	t.Helper()
	plan, err := topicT(t, b).PlanTrim(t.Context(), before)
	if err != nil {
		t.Fatal(err)
	}
	res, err := topicT(t, b).Trim(t.Context(), atCursor(plan.Before))
	if err != nil || res.Records != plan.Records {
		t.Fatalf("the trim removed %d records, %v; its preview had %d", res.Records, err, plan.Records)
	}
	return res
}

func TestTrimHidesRecordsFromEveryRead(t *testing.T) {
	eachSeed(t, func(t *testing.T, rng *rand.Rand) {
		synctest.Test(t, func(t *testing.T) { checkTrimOfReshapedTopic(t, rng) })
	})
}

func checkTrimOfReshapedTopic(t *testing.T, rng *rand.Rand) {
	b := open(t, vfs.NewMem())
	all := writeReshapedTopic(t, b, rng)
	items := readBackward(t, b, logreader.BackwardRequest{Before: topicEnd})
	oldest, i := atCursor(items[0].Cursor), 1+rng.IntN(len(all)-1)
	if res := trimBefore(t, b, atCursor(items[i].Cursor)); res.Records != uint64(i) {
		t.Errorf("the trim removed %d records, want %d", res.Records, i)
	}
	for range 2 { // before and after the segments are deleted
		kept := valuesOf(all[i:], nil)
		for start, want := range map[logreader.Start]logreader.Gap{
			{}: {}, atTime(all[0].time): {}, oldest: {Reason: logreader.GapTrim, Records: uint64(i)},
		} {
			got, gap := readForward(t, b, logreader.FetchRequest{Start: start})
			if same(t, got, kept); gap != want {
				t.Errorf("a read from %+v had the gap %+v, want %+v", start, gap, want)
			}
		}
		key := all[i-1].key
		got, _ := readForward(t, b, logreader.FetchRequest{Filter: logreader.Filter{Key: []byte(key)}})
		same(t, got, valuesOf(all[i:], func(r appended) bool { return r.key == key }))
		same(t, itemValues(readBackward(t, b, logreader.BackwardRequest{Before: topicEnd})), kept)
		bounded := readBackward(t, b, logreader.BackwardRequest{From: oldest, Before: topicEnd})
		if same(t, itemValues(bounded[1:]), kept); bounded[0].Gap == nil || bounded[0].Gap.Records != uint64(i) {
			t.Errorf("a backward read ended with %+v, want a gap of %d records", bounded[0], i)
		}
		if _, err := topicT(t, b).Log().Browser().Record(t.Context(), items[i-1].ID); status.CodeOf(err) != status.RecordNotFound {
			t.Errorf("the look-up of a trimmed record returned %v", err)
		}
		expectHistogram(t, b, all[i:])
		if n := topicT(t, b).Stats(t.Context()).Records; n != uint64(len(kept)) {
			t.Errorf("the topic reports %d records, want %d", n, len(kept))
		}
		virtual.Sleep(time.Second)
	}
	trimBefore(t, b, topicEnd)
	virtual.Sleep(time.Second)
	if d, err := b.Topics.Admin().DescribeTopic(t.Context(), "t"); err != nil || d.Records() != 0 ||
		slices.ContainsFunc(d.Ranges, func(r topics.RangeDescription) bool { return len(r.Segments) > 0 && r.Segments[0].Start < r.Start }) {
		t.Errorf("records or segments are left after a trim of everything: %+v, %v", d.Ranges, err)
	}
}

func TestTrimSurvivesFailoverAndKeepsProducerState(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		create(t, c.nodes[0].Broker, "t", nil)
		h := batch.Producer{ID: randomProducerID(1), Session: 1}
		expectProduce(t, c.nodes[0].Broker, "t", sequences(h, 1, 5, "k"), "appended")
		first := describe(t, c.nodes[0].Broker, "t")
		leader := slices.IndexFunc([]string{"n0", "n1", "n2"}, func(name string) bool { return name == first.Leader })
		via := c.nodes[(leader+1)%3].Broker
		res := trimBefore(t, via, topicEnd)
		if res.Records != 5 || res.Unconfirmed != nil {
			t.Errorf("the trim returned %+v", res)
		}
		for _, m := range c.nodes {
			got, _ := readForward(t, m.Broker, logreader.FetchRequest{})
			same(t, got, nil)
		}
		eventually(t, "the trimmed segment is deleted", func() bool { return describe(t, via, "t").Segments[0].ID != first.Segments[0].ID })

		if err := c.nodes[leader].Close(); err != nil {
			t.Fatal(err)
		}
		expectProduce(t, via, "t", sequences(h, 1, 5, "k"), "repeated")
		expectProduce(t, via, "t", sequences(h, 6, 7, "k"), "appended")
		retried, err := topicT(t, via).Trim(t.Context(), atCursor(res.Before))
		if err != nil || retried.Records != 0 || !slices.Equal(retried.Unconfirmed, []string{first.Leader}) {
			t.Errorf("the retried trim returned %+v, %v", retried, err)
		}
		got, _ := readForward(t, via, logreader.FetchRequest{})
		same(t, got, []string{"v6", "v7"})
	})
}

func TestTrimRejectsTopicsWithDerivedState(t *testing.T) {
	b := open(t, vfs.NewMem())
	indexed := map[string]string{"key-index": "true"}
	for _, tc := range []struct {
		name     string
		typ      catalog.TopicType
		settings map[string]string
	}{
		{"cache", catalog.Cache, nil},
		{"counter", catalog.Counter, nil},
		{catalog.RedisStreamTopic, catalog.Log, indexed},
		{durablestream.Topic, catalog.Log, indexed},
	} {
		if _, err := b.Tenants.CreateTopic(t.Context(), tc.name, tc.typ, tc.settings); err != nil {
			t.Fatal(err)
		}
		end, err := b.Logs.Resolve(t.Context(), tc.name, topicEnd)
		if err != nil {
			t.Fatal(err)
		}
		topic, _ := b.Topics.Lookup(tc.name)
		if _, err := topic.Trim(t.Context(), atCursor(end.Encode())); status.CodeOf(err) != status.WrongTopicType {
			t.Errorf("trimming %s returned %v", tc.name, err)
		}
	}
}
