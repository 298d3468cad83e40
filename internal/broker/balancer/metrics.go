package balancer

import "github.com/prometheus/client_golang/prometheus"

type metrics struct {
	changes *prometheus.CounterVec
	hot     prometheus.Gauge
}

func newMetrics(cfg Config) *metrics {
	m := &metrics{
		changes: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_balance_total",
			Help: "Total number of load balancing actions by type: split, merge, or leader (leadership transfer).",
		}, []string{"change"}),
		hot: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_hot_keys",
			Help: "Number of ranges led by this node whose write rate exceeds split-rate, mostly because of a single key.",
		}),
	}
	led := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "quire_led_ranges",
		Help: "Number of ranges that this node leads, including idle ones but not those of internal topics.",
	}, func() float64 { return float64(cfg.Topics.Leaders().Counts()[cfg.Self].Led) })
	load := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "quire_leader_load",
		Help: "Load by which leaders are balanced: the bytes written per second to the ranges that this node leads, plus 2 KiB for each append or key operation.",
	}, func() float64 { return float64(cfg.Members.Load(cfg.Self)) })
	cfg.Registry.MustRegister(m.changes, m.hot, led, load)
	return m
}
