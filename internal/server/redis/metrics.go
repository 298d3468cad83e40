package redis

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	commands    *prometheus.CounterVec
	connections prometheus.Gauge
	refused     prometheus.Counter
}

func newMetrics(r prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		commands: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_redis_commands_total", Help: "Commands of Redis clients, by name and whether they were answered with an error.",
		}, []string{"command", "outcome"}),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_redis_connections", Help: "Open connections of Redis clients.",
		}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_redis_refused_connections_total", Help: "Connections of Redis clients that were refused because there were too many.",
		}),
	}
	if r == nil {
		return m, nil
	}
	for _, c := range []prometheus.Collector{m.commands, m.connections, m.refused} {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
