package rewrite

import "github.com/prometheus/client_golang/prometheus"

type metrics struct{ read, written, removed, passes prometheus.Counter }

func newMetrics(registry prometheus.Registerer) metrics {
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
		registry.MustRegister(c)
		return c
	}
	return metrics{
		read:    counter("quire_rewrite_read_bytes_total", "Bytes that this node has read to compact partitions, erase keys and merge segments."),
		written: counter("quire_rewrite_written_bytes_total", "Size of the segments with which this node has replaced others, in bytes."),
		removed: counter("quire_rewrite_removed_records_total", "Number of records that this node has removed from logs by replacing their segments."),
		passes:  counter("quire_partition_compactions_total", "Number of compaction passes over a partition that this node has completed."),
	}
}
