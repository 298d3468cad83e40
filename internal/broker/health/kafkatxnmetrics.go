package health

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/state/diagnosis"
	"github.com/quirelog/quire/internal/state/kafkatxn"
)

// kafkaTxnCollector exports the gauges of Kafka transactions. Each node reports its own partitions, and the leader of the entries
// reports the transactions. A cluster that has none exports nothing.
type kafkaTxnCollector struct {
	reporter                       *Reporter
	entries                        *metrics.Sampler
	held, aborts, unfinished, slow *prometheus.Desc
}

func newKafkaTxnCollector(rp *Reporter, spawn func(func(context.Context)) bool) *kafkaTxnCollector {
	c := &kafkaTxnCollector{
		reporter: rp,
		held: prometheus.NewDesc("quire_kafka_transaction_held_records",
			"Number of records that unfinished Kafka transactions hold back in the partitions that this broker leads.", nil, nil),
		aborts: prometheus.NewDesc("quire_kafka_aborts_fill_ratio",
			"Highest share of its limit of aborted transactions that a partition led by this broker uses. At 1, new transactions wait.", nil, nil),
		unfinished: prometheus.NewDesc("quire_kafka_transactions_unfinished", "Number of unfinished Kafka transactions in the cluster.", nil, nil),
		slow: prometheus.NewDesc("quire_kafka_slow_transaction_age_seconds",
			"Age of each of the at most 10 Kafka transactions that the cluster's status names as open for long or stuck, in seconds.",
			[]string{"reference", "transactional_id", "identity", "topic", "state"}, nil),
	}
	c.entries = metrics.NewSampler(metrics.Source{
		Name: "kafka_transactions", Descs: []*prometheus.Desc{c.unfinished, c.slow}, Measure: c.measureEntries, Spawn: spawn, Log: rp.cfg.Log,
	})
	return c
}

// Describe implements prometheus.Collector.
func (c *kafkaTxnCollector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.held
	ch <- c.aborts
	c.entries.Describe(ch)
}

// Collect implements prometheus.Collector.
func (c *kafkaTxnCollector) Collect(ch chan<- prometheus.Metric) {
	if led := c.reporter.cfg.Topics.LedTxns(); len(led) > 0 {
		held, spans := int64(0), 0
		for _, p := range led {
			held, spans = held+p.End-p.Stable, max(spans, p.CountedSpans)
		}
		ch <- prometheus.MustNewConstMetric(c.held, prometheus.GaugeValue, float64(held))
		ch <- prometheus.MustNewConstMetric(c.aborts, prometheus.GaugeValue, float64(spans)/kafkatxn.MaxSpans)
	}
	if c.reporter.cfg.KafkaTxns.Leads() {
		c.entries.Collect(ch)
	}
}

func (c *kafkaTxnCollector) measureEntries(ctx context.Context, s *metrics.Sample) error {
	list, err := c.reporter.UnfinishedKafkaTxns(ctx, nil)
	if err != nil {
		return err
	}
	s.Add(c.unfinished, float64(len(list)))
	for _, t := range slowAmong(list).named {
		s.Add(c.slow, float64(t.AgeMs)/1000, t.Reference, labelText(t.TransactionalId), t.Identity, diagnosis.FirstHeldTopic(t), t.State)
	}
	return nil
}

// labelText shortens a client's text and escapes its control characters, because alerts copy labels into messages.
func labelText(text string) string {
	quoted := fmt.Sprintf("%.128q", text)
	return quoted[1 : len(quoted)-1]
}
