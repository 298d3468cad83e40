package coordinator

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// metrics holds the coordinator's Prometheus counters.
type metrics struct {
	// records counts queue records by event.
	records *prometheus.CounterVec
	writes  prometheus.Counter
}

func newMetrics(r prometheus.Registerer, c *Coordinator) *metrics {
	m := &metrics{
		records: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_queue_records_total",
			Help: "Total number of queue records by event: claimed, acked, nacked, rejected, released, extended, dead-lettered, " +
				"removed by retention, or presented with a stale receipt.",
		}, []string{"event"}),
		writes: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_reader_writes_total", Help: "Total number of writes of group and queue state.",
		}),
	}
	gauge := func(name, help string, f func(session) int) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() (sum float64) {
			for _, d := range c.openSessions() {
				h := d.base()
				h.mu.Lock()
				if h.closedErr == nil {
					sum += float64(f(d))
				}
				h.mu.Unlock()
			}
			return sum
		})
	}
	r.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quire_queue_read_ahead_bytes", Help: "Memory used by records that queues have prefetched, in bytes.",
		}, func() float64 { return float64(c.ahead.used.Load()) }),
		m.records, m.writes, newBacklogCollector(c),
		gauge("quire_readers", "Number of groups and queues coordinated by this broker.", func(session) int { return 1 }),
		gauge("quire_group_members", "Number of members in the groups coordinated by this broker.", func(d session) int {
			if g, ok := d.(*group); ok {
				return len(g.state.Members())
			}
			return 0
		}),
		gauge("quire_queue_open_records",
			"Number of records that queues on this broker have read and that are not yet acknowledged.", func(d session) int {
				if q, ok := d.(*queue); ok {
					return q.state.Open()
				}
				return 0
			}),
	)
	return m
}

// count updates the metrics with the numbers of receipts that an ack, nack, reject or extend request had
// accepted and refused.
func (m *metrics) count(v quirev1.SettleRequest_Verdict, taken, refused int) {
	event := map[quirev1.SettleRequest_Verdict]string{
		quirev1.SettleRequest_VERDICT_ACK: "acked", quirev1.SettleRequest_VERDICT_NACK: "nacked",
		quirev1.SettleRequest_VERDICT_REJECT: "rejected", quirev1.SettleRequest_VERDICT_EXTEND: "extended",
		quirev1.SettleRequest_VERDICT_RELEASE: "released",
	}[v]
	m.records.WithLabelValues(event).Add(float64(taken))
	m.records.WithLabelValues("refused").Add(float64(refused))
}
