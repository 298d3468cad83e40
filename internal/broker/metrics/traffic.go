package metrics

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// maxTrafficTopics is the maximum number of topics whose traffic is exported under their own Prometheus
	// label.
	maxTrafficTopics = 1000
	// otherTopics is the label under which the traffic of all topics beyond maxTrafficTopics is summed. It is
	// not a valid topic name.
	otherTopics = "(other)"
)

// These constants index the array that holds a topic's traffic counters.
const (
	appendedRecords = iota
	appendedBytes
	fetchedRecords
	fetchedBytes
	trafficCounters
)

type topicTraffic struct {
	name   string
	counts [trafficCounters]atomic.Uint64
}

// Traffic counts records and bytes per topic. A topic gets its own series at its first append or fetch, if there is
// room, and keeps them until it is deleted. Exporting only the busiest topics instead would move counts between
// series, which breaks rate().
type Traffic struct {
	descs [trafficCounters]*prometheus.Desc
	// exists reports whether a topic still exists. It is set before the collector is registered.
	exists func(ident.TopicID) bool

	// topics is copied on write under mu, so counting a batch takes a map lookup and two atomic additions.
	topics atomic.Pointer[map[ident.TopicID]*topicTraffic]
	mu     sync.Mutex
	other  topicTraffic
	// dropped holds the final counts of deleted topics, for Totals. mu protects it.
	dropped [trafficCounters]uint64
}

func newTraffic() *Traffic {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"topic"}, nil)
	}
	t := &Traffic{descs: [...]*prometheus.Desc{
		appendedRecords: desc("quire_topic_appended_records_total",
			"Total number of records appended to the topic with this broker as the leader."),
		appendedBytes: desc("quire_topic_appended_bytes_total",
			"Total bytes of batches appended to the topic with this broker as the leader."),
		fetchedRecords: desc("quire_topic_fetched_records_total",
			"Total number of the topic's records read by fetches, subscriptions, groups and queues on this broker."),
		fetchedBytes: desc("quire_topic_fetched_bytes_total",
			"Total bytes of the topic's batches read by fetches, subscriptions, groups and queues on this broker."),
	}}
	t.topics.Store(&map[ident.TopicID]*topicTraffic{})
	return t
}

// Appended counts records that this broker has appended as the leader.
func (t *Traffic) Appended(id ident.TopicID, name catalog.Name, records, bytes int) {
	c := t.of(id, name)
	c.counts[appendedRecords].Add(uint64(records))
	c.counts[appendedBytes].Add(uint64(bytes))
}

// Fetched counts records that this broker has delivered to a reader.
func (t *Traffic) Fetched(id ident.TopicID, name catalog.Name, records, bytes int) {
	c := t.of(id, name)
	c.counts[fetchedRecords].Add(uint64(records))
	c.counts[fetchedBytes].Add(uint64(bytes))
}

// of returns a topic's traffic counters. If the limit on individually exported topics has been reached, it
// returns the counters that all further topics share.
func (t *Traffic) of(id ident.TopicID, name catalog.Name) *topicTraffic {
	if c := t.find(id); c != nil {
		return c
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.find(id); c != nil {
		return c
	}
	topics := maps.Clone(*t.topics.Load())
	c := &topicTraffic{name: name.Short()}
	topics[id] = c
	t.topics.Store(&topics)
	return c
}

// find returns the traffic counters to use for a topic, or nil if they have yet to be created.
func (t *Traffic) find(id ident.TopicID) *topicTraffic {
	topics := *t.topics.Load()
	if c := topics[id]; c != nil || len(topics) < maxTrafficTopics {
		return c
	}
	return &t.other
}

// dropDeleted frees the series of deleted topics.
func (t *Traffic) dropDeleted() {
	var deleted []ident.TopicID
	for id := range *t.topics.Load() {
		if !t.exists(id) {
			deleted = append(deleted, id)
		}
	}
	if len(deleted) == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	topics := maps.Clone(*t.topics.Load())
	for _, id := range deleted {
		if c := topics[id]; c != nil { // a concurrent scrape may have dropped it
			for i := range c.counts {
				t.dropped[i] += c.counts[i].Load()
			}
		}
		delete(topics, id)
	}
	t.topics.Store(&topics)
}

// Totals returns the sums over all topics, including deleted ones, so they never decrease.
func (t *Traffic) Totals() (recordsAppended, bytesAppended, recordsFetched, bytesFetched uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	sum := t.dropped
	for i := range sum {
		sum[i] += t.other.counts[i].Load()
		for _, c := range *t.topics.Load() {
			sum[i] += c.counts[i].Load()
		}
	}
	return sum[appendedRecords], sum[appendedBytes], sum[fetchedRecords], sum[fetchedBytes]
}

// Describe implements prometheus.Collector.
func (t *Traffic) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range t.descs {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (t *Traffic) Collect(ch chan<- prometheus.Metric) {
	t.dropDeleted()
	topics := *t.topics.Load()
	for i, desc := range t.descs {
		// Sum the counters by topic name, because a deleted topic and its recreated successor may briefly both
		// be present.
		sums := map[string]uint64{otherTopics: t.other.counts[i].Load()}
		for _, c := range topics {
			sums[c.name] += c.counts[i].Load()
		}
		for name, n := range sums {
			ch <- prometheus.MustNewConstMetric(desc, prometheus.CounterValue, float64(n), name)
		}
	}
}
