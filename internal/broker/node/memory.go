package node

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"
)

// memoryUse is a Prometheus collector that reports how much memory each component with a share of the broker's
// memory budget is using.
type memoryUse struct {
	desc *prometheus.Desc
	// shares maps the name of each component in the memory budget to a func() int64 that returns its current
	// use in bytes.
	shares sync.Map
}

func (u *memoryUse) Describe(ch chan<- *prometheus.Desc) { ch <- u.desc }

func (u *memoryUse) Collect(ch chan<- prometheus.Metric) {
	for name, used := range u.shares.Range {
		ch <- prometheus.MustNewConstMetric(u.desc, prometheus.GaugeValue, float64(used.(func() int64)()), name.(string))
	}
}

// ReportMemory exports the current use of the named share of the memory budget as a metric.
func (b *Broker) ReportMemory(share string, used func() int64) { b.memoryUse.shares.Store(share, used) }

// defaultDeduplicationBytes is the memory for producers and message IDs in a broker without a budget.
const defaultDeduplicationBytes = 1 << 30

// reportBudget logs how the memory budget is divided among the components and exports that as metrics, along
// with the current use of the broker's own caches and buffers.
func (b *Broker) reportBudget() {
	budget := prometheus.NewGauge(prometheus.GaugeOpts{Name: "quire_memory_budget_bytes", Help: "Memory budget of the broker, in bytes."})
	shares := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "quire_memory_share_bytes", Help: "Size of each share of the memory budget, in bytes.",
	}, []string{"share"})
	b.memoryUse.desc = prometheus.NewDesc("quire_memory_used_bytes",
		"Approximate use of each share of the memory budget, in bytes.", []string{"share"}, nil)
	b.cfg.Registry.MustRegister(budget, shares, &b.memoryUse)

	m := b.cfg.Memory
	budget.Set(float64(m.Total))
	attrs := []any{"total_mib", m.Total >> 20}
	for _, s := range m.List() {
		shares.WithLabelValues(s.Name).Set(float64(s.Bytes))
		attrs = append(attrs, s.Name+"_mib", s.Bytes>>20)
	}
	if m.Total > 0 {
		b.log.Info("memory budget", attrs...)
	}
	b.ReportMemory("deduplication", b.deduplication.Used)
	b.ReportMemory("key_index", b.Topics.KeyIndexBytes)
	b.ReportMemory("values", b.Keys.ValueCacheBytes)
	b.ReportMemory("read_ahead", b.Coordinator.ReadAheadBytes)
	b.ReportMemory("history", b.Coordinator.HistoryBytes)
	b.ReportMemory("kafka_groups", b.Coordinator.KafkaGroupBytes)
	b.ReportMemory("compaction", b.rewriter.Memory)
	b.ReportMemory("tail", b.store.TailBytes)
	b.ReportMemory("positions", b.Topics.ReadCache().PositionBytes)
	b.ReportMemory("shared_reads", b.Topics.ReadCache().SharedBytes)
}
