package httpfront

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/status"
)

func newMetrics() *prometheus.CounterVec {
	return prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quire_http_requests_total", Help: "Completed HTTP client requests, by route and error code (ok for success).",
	}, []string{"method", "route", "code"})
}

// count records a finished request in the metrics, by route and error code.
func (q *request) count(err error) {
	switch {
	case q.route == nil:
		q.s.metrics.WithLabelValues("", "", string(status.CodeOf(err))).Inc()
	case err == nil:
		q.route.succeeded.Inc()
	default:
		q.s.metrics.WithLabelValues(q.route.method, q.route.path, string(status.CodeOf(err))).Inc()
	}
}
