package kafka

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	requests    *prometheus.CounterVec
	errors      *prometheus.CounterVec
	connections prometheus.Gauge
	refused     prometheus.Counter
}

func newMetrics(r prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_kafka_requests_total", Help: "Kafka requests, by name.",
		}, []string{"request"}),
		errors: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_kafka_errors_total", Help: "Errors returned to Kafka clients, by request and by Kafka's name of the error.",
		}, []string{"request", "error"}),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_kafka_connections", Help: "Open Kafka client connections.",
		}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_kafka_refused_connections_total", Help: "Kafka client connections rejected because of the connection limit.",
		}),
	}
	if r == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.requests, m.errors, m.connections, m.refused} {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
