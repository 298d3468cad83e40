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
			Name: "quire_redis_commands_total", Help: "Redis commands, by name and by whether they returned an error.",
		}, []string{"command", "outcome"}),
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_redis_connections", Help: "Open Redis client connections.",
		}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_redis_refused_connections_total", Help: "Redis client connections rejected because of the connection limit.",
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
