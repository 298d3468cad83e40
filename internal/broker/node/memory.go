package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/membudget"
)

// Memory returns the shares of the broker's memory budget, which also size its coordinator and its servers.
func (b *Broker) Memory() membudget.Shares { return b.cfg.Memory }

// ReportMemory exports the current use of the named share of the memory budget as a metric. It must be called at
// most once per share.
func (b *Broker) ReportMemory(share string, used func() int64) {
	b.cfg.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "quire_memory_used_bytes", Help: "Approximate use of each share of the memory budget, in bytes.",
		ConstLabels: prometheus.Labels{"share": share},
	}, func() float64 { return float64(used()) }))
}

// reportBudget logs the memory budget and exports it as metrics, with the use of the broker's own shares.
func (b *Broker) reportBudget() {
	budget := prometheus.NewGauge(prometheus.GaugeOpts{Name: "quire_memory_budget_bytes", Help: "Memory budget of the broker, in bytes."})
	shares := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "quire_memory_share_bytes", Help: "Size of each share of the memory budget, in bytes.",
	}, []string{"share"})
	b.cfg.Registry.MustRegister(budget, shares)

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
	b.ReportMemory("key_index", b.KeyIndexBytes)
	b.ReportMemory("tail", b.store.TailBytes)
	b.ReportMemory("positions", b.ReadCache().PositionBytes)
	b.ReportMemory("shared_reads", b.ReadCache().SharedBytes)
}
