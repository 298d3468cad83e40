package health

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// randomCluster generates topics and conditions for a cluster of four nodes.
type randomCluster struct {
	*rand.Rand
	nodes []*catalog.Node
}

func newRandomCluster() randomCluster {
	c := randomCluster{Rand: rand.New(rand.NewPCG(1, 2))}
	for i := range 4 {
		c.nodes = append(c.nodes, &catalog.Node{Store: ident.StoreID{byte(i + 1)}})
	}
	return c
}

// topic returns a topic whose only sealed segment has the ID n.
func (c randomCluster) topic(n int) *catalog.Topic {
	segment := func() (g catalog.OpenSegment) {
		for _, i := range c.Perm(len(c.nodes))[:3] {
			g.Replicas = append(g.Replicas, c.nodes[i].Store)
		}
		g.ID = ident.SegmentID(n)
		return g
	}
	open := segment()
	return &catalog.Topic{
		ID:   ident.TopicID{byte(n), byte(n >> 8), byte(n >> 16)},
		Name: catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: fmt.Sprint(n)},
		Ranges: []*catalog.Range{{
			Open: &open, Owner: catalog.Owner{Store: open.Replicas[0]},
			Segments: []catalog.SealedSegment{{OpenSegment: segment(), Seal: catalog.Seal{Bytes: c.Uint64N(1000)}}},
		}},
	}
}

// conditions returns conditions in which the first nodes are dead, and each of the others lacks one of the segments.
func (c randomCluster) conditions(dead, segments int) *conditions {
	now := &conditions{nodes: c.nodes, alive: map[ident.StoreID]bool{}, inventory: repair.Survey{}}
	for _, n := range c.nodes[dead:] {
		now.alive[n.Store], now.inventory[n.Store] = true, nil
		if segments > 0 {
			now.inventory[n.Store] = map[ident.SegmentID]bool{ident.SegmentID(c.IntN(segments)): true}
		}
	}
	return now
}

func TestIncrementalSummaryEqualsFullPass(t *testing.T) {
	const names = 20
	c, topics := newRandomCluster(), map[ident.TopicID]*catalog.Topic{}
	var incremental replicationSummary
	for step := range 300 {
		d := controlplane.Delta{Version: controlplane.Version(step + 1), All: step == 0}
		if changed := c.topic(c.IntN(names)); step > 0 && c.IntN(4) == 0 {
			delete(topics, changed.ID)
			d.Deleted = append(d.Deleted, changed.ID)
		} else {
			topics[changed.ID], d.Topics = changed, append(d.Topics, changed)
		}
		now := c.conditions(step/25%3, names)
		all := controlplane.Delta{All: true, Topics: slices.Collect(maps.Values(topics))}
		if got, want := incremental.update(d, now), new(replicationSummary).update(all, now); !reflect.DeepEqual(got, want) {
			t.Fatalf("step %d: totals are\n%+v, want\n%+v", step, got, want)
		}
	}
}

func TestSummaryIgnoresOlderDelta(t *testing.T) {
	c := newRandomCluster()
	var s replicationSummary
	s.update(controlplane.Delta{Version: 2, All: true, Topics: []*catalog.Topic{c.topic(1)}}, c.conditions(0, 0))
	if got := s.update(controlplane.Delta{Version: 1, All: true}, c.conditions(0, 0)); got.topics != 1 {
		t.Errorf("%d topics after a slower caller's update, want 1", got.topics)
	}
}

func TestWorstTopicsAreListedFirst(t *testing.T) {
	all := map[ident.TopicID]TopicHealth{}
	for n := range 5 * maxUnhealthy {
		all[ident.TopicID{byte(n), byte(n >> 8)}] = TopicHealth{Copies: n}
	}
	list := worstTopics(all)
	for i, h := range list {
		if h.Copies != i || len(list) != maxUnhealthy {
			t.Fatalf("topic %d of %d has %d copies", i, len(list), h.Copies)
		}
	}
}

// BenchmarkSummaryOf100000Topics measures the first cluster status, and a later one after a change of one topic.
func BenchmarkSummaryOf100000Topics(b *testing.B) {
	c, all := newRandomCluster(), controlplane.Delta{All: true}
	for n := range 100_000 {
		all.Topics = append(all.Topics, c.topic(n))
	}
	var s replicationSummary
	b.Run("first", func(b *testing.B) {
		for b.Loop() {
			s.update(all, c.conditions(0, 0))
		}
	})
	b.Run("later", func(b *testing.B) {
		s.update(all, c.conditions(0, 0))
		for b.Loop() {
			s.update(controlplane.Delta{Topics: all.Topics[:1]}, c.conditions(0, 0))
		}
	})
}
