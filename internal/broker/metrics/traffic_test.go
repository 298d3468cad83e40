package metrics

import (
	"fmt"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

func topicNumber(i int) (ident.TopicID, catalog.Name) {
	return ident.TopicID{byte(i), byte(i >> 8)},
		catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: fmt.Sprint("t", i)}
}

func TestTrafficSumsTopicsBeyondLimitAndReusesSeries(t *testing.T) {
	traffic, deleted := newTraffic(), map[ident.TopicID]bool{}
	traffic.exists = func(id ident.TopicID) bool { return !deleted[id] }
	write := func(i int) {
		id, name := topicNumber(i)
		traffic.Appended(id, name, 2, 100)
	}
	for i := range maxTrafficTopics + 3 {
		write(i)
	}
	const records = "quire_topic_appended_records_total "
	got := gather(t, traffic)
	if len(got) != trafficCounters*(maxTrafficTopics+1) || got[records+"t0"] != 2 || got[records+otherTopics] != 6 {
		t.Errorf("got %d series, %v records for t0 and %v for the others", len(got), got[records+"t0"], got[records+otherTopics])
	}

	id, _ := topicNumber(0)
	deleted[id] = true
	if _, ok := gather(t, traffic)[records+"t0"]; ok {
		t.Error("a deleted topic is still exported")
	}
	write(maxTrafficTopics)
	if got := gather(t, traffic); got[records+"t1000"] != 2 || got[records+otherTopics] != 6 {
		t.Errorf("after a deletion: got %v records for t1000 and %v for the others, want 2 and 6", got[records+"t1000"], got[records+otherTopics])
	}
	if n, _, _, _ := traffic.Totals(); n != 2*(maxTrafficTopics+4) {
		t.Errorf("the total is %d records, want %d including those of the deleted topic", n, 2*(maxTrafficTopics+4))
	}
}

func TestTrafficCountsWithoutAllocating(t *testing.T) {
	traffic := newTraffic()
	id, name := topicNumber(1)
	if n := testing.AllocsPerRun(100, func() { traffic.Appended(id, name, 1, 1); traffic.Fetched(id, name, 1, 1) }); n != 0 {
		t.Errorf("got %v allocations per batch, want 0", n)
	}
}

func BenchmarkTrafficAppended(b *testing.B) {
	traffic := newTraffic()
	for i := range maxTrafficTopics {
		id, name := topicNumber(i)
		traffic.Appended(id, name, 1, 1)
	}
	id, name := topicNumber(7)
	for b.Loop() {
		traffic.Appended(id, name, 1, 100)
	}
}
