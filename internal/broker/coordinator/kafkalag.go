package coordinator

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/coordinator/kafkagroups"
	brokermetrics "github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// A listing has an entry for each topic of each Kafka group, after the other groups and queues. The key of such an entry, and so
// the page cursor, is the group's state key, a zero byte and the topic's name.

func kafkaEntryKey(g *kafkagroups.Stored, t kafkagroups.Topic) []byte {
	return slices.Concat(g.Key, []byte{0}, []byte(t.Name.Topic))
}

// isKafkaEntryKey reports whether b has the form of a result of kafkaEntryKey.
func isKafkaEntryKey(b []byte) bool {
	return len(b) > 0 && b[0] == statestore.KafkaGroupKind && bytes.LastIndexByte(b, 0) > directory.PrefixSize
}

// findKafkaReaders is like findReaders for the entries of Kafka groups. topic is the only one to list, or empty. It
// omits a group unless all its topics are visible.
func (c *Coordinator) findKafkaReaders(
	ctx context.Context, store *statestore.Store, topic string, after []byte, limit int,
	visible func(topic string) bool, match func(topic, name string) bool,
) (found []listedReader, err error) {
	prefix, only := []byte{statestore.KafkaGroupKind}, ident.TopicID{}
	if topic != "" {
		if only, err = c.b.TopicID(topic); err != nil {
			return nil, err
		}
		name, ok := c.b.PartitionedName(only)
		if !ok {
			return nil, nil
		}
		prefix = statestore.KafkaGroupPrefix(name.Tenant)
	}
	var keys [][]byte
	var from []byte
	if isKafkaEntryKey(after) { // the group of the last entry may have further topics
		from = after[:bytes.LastIndexByte(after, 0)]
		keys = [][]byte{from}
	} else {
		after = nil
	}
	for more := true; ; more = from != nil {
		for _, key := range keys {
			g, err := c.kafka.LookUp(ctx, key)
			if err != nil {
				return nil, err
			} else if g == nil {
				continue
			}
			hidden := sync.OnceValue(func() bool {
				return slices.ContainsFunc(c.kafka.ScopeOf(g), func(name string) bool { return !visible(name) })
			})
			for _, t := range c.kafka.TopicsOf(g) {
				entry := kafkaEntryKey(g, t)
				if bytes.Compare(entry, after) <= 0 || topic != "" && t.ID != only || !match(t.Name.Short(), g.Name) || hidden() {
					continue
				}
				if found = append(found, c.kafkaReader(g, t, entry)); len(found) == limit {
					return found, nil
				}
			}
		}
		if !more {
			return found, nil
		}
		if keys, from, err = store.ScanKeys(ctx, prefix, from); err != nil {
			return nil, err
		}
	}
}

func (c *Coordinator) kafkaReader(g *kafkagroups.Stored, t kafkagroups.Topic, key []byte) listedReader {
	r := &quirev1.ReaderLag{Topic: t.Name.Short(), Name: g.Name, KafkaState: g.State.Phase().String()}
	return listedReader{ReaderLag: r, key: key, measure: func(ctx context.Context) error {
		p, err := c.kafka.Measure(ctx, g.State, t)
		if err == nil {
			r.Lag, r.Missed, r.Retention, r.Members = p.Lag, p.Missed, p.Retention, uint32(g.State.Subscribers(t.Name.Topic))
		}
		return err
	}}
}

// kafkaLagSource is like backlogSource for Kafka groups, which have a series for each of their topics.
type kafkaLagSource struct {
	c                                       *Coordinator
	lag, age, missed, retention, unmeasured *prometheus.Desc
}

func newKafkaLagCollector(c *Coordinator) prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{"topic", "group"}, nil)
	}
	k := &kafkaLagSource{
		c:   c,
		lag: desc("quire_kafka_group_lag_records", "Number of records that the Kafka group has not yet committed, in the partitions where it has an offset."),
		age: desc("quire_kafka_group_oldest_record_age_seconds",
			"Age of the oldest record that the Kafka group has not yet committed, in seconds, or 0 if there is none."),
		missed: desc("quire_kafka_group_missed_records", "Number of removed records after the Kafka group's offsets."),
		retention: desc("quire_kafka_group_retention_used_ratio",
			"Fraction of the topic's retention that the Kafka group's backlog has used. At 1, its records may be deleted."),
		unmeasured: prometheus.NewDesc("quire_kafka_groups_unmeasured",
			"Number of pairs of a Kafka group and a topic without metrics because this broker has more than 1,000.", nil, nil),
	}
	return brokermetrics.NewSampler(brokermetrics.Source{
		Name: "kafka groups", Descs: []*prometheus.Desc{k.lag, k.age, k.missed, k.retention, k.unmeasured}, Measure: k.measure, Log: c.env.Log,
		Spawn: func(f func(context.Context)) bool { return c.env.Go(func() { f(c.env.Ctx) }) },
	})
}

func (k *kafkaLagSource) measure(ctx context.Context, s *brokermetrics.Sample) error {
	c, pairs := k.c, 0
	var measuring errgroup.Group
	measuring.SetLimit(measureConcurrency)
	coordinates := func(key []byte, number int) bool {
		store, err := c.dir.Store(ctx, number)
		return err == nil && store.Home(key).IsZero()
	}
	err := c.kafka.Scan(ctx, []byte{statestore.KafkaGroupKind}, coordinates, func(g *kafkagroups.Stored) error {
		for _, t := range c.kafka.TopicsOf(g) {
			if pairs++; pairs <= maxMeasuredReaders {
				measuring.Go(func() error { return k.measureTopic(ctx, g, t, s) })
			}
		}
		return nil
	})
	if pairs > 0 {
		s.Add(k.unmeasured, float64(max(pairs-maxMeasuredReaders, 0)))
	}
	return errors.Join(err, measuring.Wait())
}

func (k *kafkaLagSource) measureTopic(ctx context.Context, g *kafkagroups.Stored, t kafkagroups.Topic, s *brokermetrics.Sample) error {
	p, err := k.c.kafka.Measure(ctx, g.State, t)
	if err != nil {
		return err
	}
	topic, age := t.Name.Short(), time.Duration(0)
	if p.Lag.OldestUs > 0 {
		age = max(k.c.b.Now().Sub(ident.Timestamp(p.Lag.OldestUs)), 0)
	}
	s.Add(k.lag, float64(p.Lag.Records), topic, g.Name)
	s.Add(k.age, age.Seconds(), topic, g.Name)
	s.Add(k.missed, float64(p.Missed), topic, g.Name)
	s.Add(k.retention, p.RetentionUsed, topic, g.Name)
	return nil
}
