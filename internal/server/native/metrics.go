package native

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/status"
)

// Label values for the metric that counts limit hits.
const (
	limitConnections  = "connections"
	limitInFlight     = "requests_in_flight"
	limitProduceBytes = "produce_bytes"
	limitQueuedBytes  = "queued_bytes"
	limitFrame        = "frame"
	limitHandshake    = "handshake_timeout"
	limitFrameTime    = "frame_timeout"
	limitWriteStall   = "write_stall"
)

// metrics holds the server's Prometheus metrics.
type metrics struct {
	connections prometheus.Gauge
	accepted    prometheus.Counter
	requests    *prometheus.CounterVec
	bytesIn     prometheus.Counter
	bytesOut    prometheus.Counter
	limits      *prometheus.CounterVec
	// succeeded caches the success counter of each request type, to avoid a label lookup on the hot path.
	succeeded map[wire.Type]prometheus.Counter
}

func newMetrics(r prometheus.Registerer) (*metrics, error) {
	m := &metrics{
		connections: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "quire_native_connections", Help: "Open connections on the native port.",
		}),
		accepted: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_native_accepted_total", Help: "Connections that the native port has accepted.",
		}),
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_native_requests_total", Help: "Completed native requests, by type and error code (ok for success).",
		}, []string{"type", "code"}),
		bytesIn: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_native_received_bytes_total", Help: "Bytes of frames received on the native port.",
		}),
		bytesOut: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "quire_native_sent_bytes_total", Help: "Bytes sent on the native port.",
		}),
		limits: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "quire_native_limit_hits_total", Help: "Number of times a limit of the native port was reached.",
		}, []string{"limit"}),
		succeeded: map[wire.Type]prometheus.Counter{},
	}
	for row := range wire.Requests() {
		m.succeeded[row.Type] = m.requests.WithLabelValues(row.Type.String(), "ok")
	}
	if r == nil {
		return m, nil
	}
	all := []prometheus.Collector{m.connections, m.accepted, m.requests, m.bytesIn, m.bytesOut, m.limits}
	for _, c := range all {
		if err := r.Register(c); err != nil {
			return nil, err
		}
	}
	return m, nil
}

func (m *metrics) limit(name string) { m.limits.WithLabelValues(name).Inc() }

// ended counts a completed request by type and result.
func (m *metrics) ended(t wire.Type, err error) {
	if err == nil {
		m.succeeded[t].Inc()
		return
	}
	m.requests.WithLabelValues(t.String(), string(status.CodeOf(err))).Inc()
}
