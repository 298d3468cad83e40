package node

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
)

// registerMetrics registers the metrics of the components that do not register their own.
func (b *Broker) registerMetrics() {
	gauge := func(name, help string, f func() float64) {
		b.cfg.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, f))
	}
	b.metrics.RegisterTraffic(func(id ident.TopicID) bool { return b.Topics.Stream(id) != nil })
	b.cfg.Registry.MustRegister(append(b.Health.Collectors(b.spawn), b.Tenants.Collector(b.spawn))...)
	gauge("quire_disk_size_bytes", "Size of the disk of the data directory, in bytes.", func() float64 {
		usage, err := b.cfg.diskUsage()
		if err != nil {
			return math.NaN()
		}
		return float64(usage.TotalBytes)
	})
	gauge("quire_commit_pending_seconds", "Age of the group commit that is waiting for the disk, or 0 if there is none.",
		func() float64 { return b.store.CommitPending().Seconds() })
	gauge("quire_last_backup_timestamp_seconds",
		"Time at which the cluster's last backup was completed, in seconds since the Unix epoch, or 0 if there is none.",
		func() float64 { return float64(b.Access.LastBackup()) / 1e6 })
	gauge("quire_clock_offset_seconds",
		"How far the system clock is ahead of the cluster time, in seconds; negative if it is behind, and 0 while they agree.",
		func() float64 { return b.clock.Offset().Seconds() })
	b.cfg.Registry.MustRegister(prometheus.NewCounterFunc(prometheus.CounterOpts{
		Name: "quire_clock_steps_total", Help: "Steps of the system clock by more than a second.",
	}, func() float64 { return float64(b.clock.Steps()) }))
}
