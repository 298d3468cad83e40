package daemon

import "github.com/prometheus/client_golang/prometheus"

// DroppedLinesMetric returns the counter of the lines that the named log could not write.
func DroppedLinesMetric(log string, dropped func() uint64) prometheus.Collector {
	return prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name:        "quire_log_dropped_lines_total",
		Help:        "Total number of log lines dropped because the output was stalled or failed, by log (broker or audit).",
		ConstLabels: prometheus.Labels{"log": log},
	}, func() float64 { return float64(dropped()) })
}
