package queues

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// metrics holds the Prometheus counters of all queues.
type metrics struct {
	// records counts queue records by event.
	records *prometheus.CounterVec
	// These functions return the counters of records that every request updates. A series appears with its first use.
	claimed, refused func() prometheus.Counter
	settled          map[quirev1.SettleRequest_Verdict]func() prometheus.Counter
}

func newMetrics(svc *Service) *metrics {
	m := &metrics{
		records: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_queue_records_total",
			Help: "Total number of queue records by event: claimed, acked, nacked, rejected, released, snoozed, extended, canceled, dead-lettered, " +
				"removed by retention, or presented with a stale receipt.",
		}, []string{"event"}),
	}
	counter := func(event string) func() prometheus.Counter {
		return sync.OnceValue(func() prometheus.Counter { return m.records.WithLabelValues(event) })
	}
	m.claimed, m.refused = counter("claimed"), counter("refused")
	m.settled = map[quirev1.SettleRequest_Verdict]func() prometheus.Counter{
		quirev1.SettleRequest_VERDICT_ACK: counter("acked"), quirev1.SettleRequest_VERDICT_NACK: counter("nacked"),
		quirev1.SettleRequest_VERDICT_REJECT: counter("rejected"), quirev1.SettleRequest_VERDICT_EXTEND: counter("extended"),
		quirev1.SettleRequest_VERDICT_RELEASE: counter("released"), quirev1.SettleRequest_VERDICT_SNOOZE: counter("snoozed"),
	}
	svc.env.Registry.MustRegister(m.records,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quire_queue_read_ahead_bytes", Help: "Memory used by records that queues have prefetched, in bytes.",
		}, func() float64 { return float64(svc.ReadAheadBytes()) }),
		svc.sessions.Gauge("quire_queue_open_records",
			"Number of records that queues on this broker have read and that are not yet acknowledged.", func(h session.Handler) int {
				if h, ok := h.(*queue); ok {
					return h.q.state.Open()
				}
				return 0
			}),
	)
	return m
}

// count updates the metrics with the numbers of receipts that an ack, nack, reject or extend request had
// accepted and refused.
func (m *metrics) count(v quirev1.SettleRequest_Verdict, taken, refused int) {
	m.settled[v]().Add(float64(taken))
	m.refused().Add(float64(refused))
}
