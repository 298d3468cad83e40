package queues

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
)

// metrics holds the Prometheus counters of all queues.
type metrics struct {
	// records counts queue records by event.
	records *prometheus.CounterVec
}

func newMetrics(svc *Service) *metrics {
	m := &metrics{
		records: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_queue_records_total",
			Help: "Total number of queue records by event: claimed, acked, nacked, rejected, released, snoozed, extended, canceled, dead-lettered, " +
				"removed by retention, or presented with a stale receipt.",
		}, []string{"event"}),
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
	event := map[quirev1.SettleRequest_Verdict]string{
		quirev1.SettleRequest_VERDICT_ACK: "acked", quirev1.SettleRequest_VERDICT_NACK: "nacked",
		quirev1.SettleRequest_VERDICT_REJECT: "rejected", quirev1.SettleRequest_VERDICT_EXTEND: "extended",
		quirev1.SettleRequest_VERDICT_RELEASE: "released", quirev1.SettleRequest_VERDICT_SNOOZE: "snoozed",
	}[v]
	m.records.WithLabelValues(event).Add(float64(taken))
	m.records.WithLabelValues("refused").Add(float64(refused))
}
