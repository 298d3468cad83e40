package txn

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/state/outbox"
)

// txMetrics holds the counters of transactions.
type txMetrics struct {
	committed, rejected, dropped prometheus.Counter
}

func (rs *Relays) registerTxMetrics() {
	finished := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quire_transactions_total", Help: "Total number of finished transactions by outcome: committed or condition_failed.",
	}, []string{"outcome"})
	m := &rs.txMetrics
	m.committed, m.rejected = finished.WithLabelValues("committed"), finished.WithLabelValues("condition_failed")
	m.dropped = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "quire_transaction_effects_dropped_total", Help: "Total number of effects of transactions whose topic had been deleted.",
	})
	gauge := func(name, help string, add func(sum float64, s outbox.Status) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() (sum float64) {
			for _, r := range rs.allRelays() {
				sum = add(sum, r.status())
			}
			return sum
		})
	}
	rs.env.Registry.MustRegister(finished, m.dropped,
		gauge("quire_transactions_unfinished", "Number of transactions that this broker is applying.",
			func(sum float64, s outbox.Status) float64 { return sum + float64(s.Entries) }),
		gauge("quire_transaction_oldest_seconds", "Time for which this broker has been applying its oldest transaction, in seconds.",
			func(sum float64, s outbox.Status) float64 { return max(sum, s.Oldest.Seconds()) }),
	)
}

func (rs *Relays) countFinished(finished []outbox.Stored) {
	for _, e := range finished {
		if e.Entry.Rejected {
			rs.rejected.Inc()
		} else {
			rs.committed.Inc()
		}
	}
}
