package peer

import "github.com/prometheus/client_golang/prometheus"

// metrics holds the Prometheus metrics of a Mesh.
type metrics struct {
	lanes   [lanes]laneMetrics
	refused prometheus.Counter
	foreign prometheus.Counter
}

// laneMetrics holds the metrics for the inbound and outbound connections of one lane.
type laneMetrics struct {
	connections              prometheus.Gauge
	sent, received, dropped  prometheus.Counter // these count messages, not bytes
	sentBytes, receivedBytes prometheus.Counter
}

func newMetrics(r prometheus.Registerer) (*metrics, error) {
	labels := []string{"lane"}
	connections := prometheus.NewGaugeVec(prometheus.GaugeOpts{
		Name: "quire_peer_connections", Help: "Open connections with other nodes, by lane.",
	}, labels)
	all := []prometheus.Collector{connections}
	counter := func(name, help string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
		all = append(all, c)
		return c
	}
	sent := counter("quire_peer_sent_messages_total", "Messages, requests and responses queued for sending to other nodes, by lane.")
	received := counter("quire_peer_received_messages_total", "Messages, requests and responses received from other nodes, by lane.")
	dropped := counter("quire_peer_dropped_messages_total", "Messages for other nodes that were dropped, by lane.")
	sentBytes := counter("quire_peer_sent_bytes_total", "Bytes sent to other nodes, by lane.")
	receivedBytes := counter("quire_peer_received_bytes_total", "Bytes received from other nodes, by lane.")
	m := &metrics{refused: prometheus.NewCounter(prometheus.CounterOpts{
		Name: "quire_peer_refused_total", Help: "Rejected connections to the peer port.",
	})}
	m.foreign = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "quire_peer_foreign_cluster_total", Help: "Connections between this node and a node of another cluster.",
	})
	all = append(all, m.refused, m.foreign)
	for l := range lanes {
		lane := l.String()
		m.lanes[l] = laneMetrics{
			connections.WithLabelValues(lane),
			sent.WithLabelValues(lane), received.WithLabelValues(lane), dropped.WithLabelValues(lane),
			sentBytes.WithLabelValues(lane), receivedBytes.WithLabelValues(lane),
		}
	}
	if r == nil {
		return m, nil
	}
	for _, c := range all {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}
