package bench

import (
	"context"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/cli/delay"
)

// Delays reports the artificial delays that a run achieved, as means in microseconds. A field is nil if that delay
// was not requested, or if nothing was sent or synced.
type Delays struct {
	// RoundTrip is the round-trip time that the proxies added.
	RoundTrip *float64 `json:"round_trip_us"`
	// Sync is the duration of a broker's sync, including the real one.
	Sync *float64 `json:"sync_us"`
}

// The metrics through which a broker reports its delayed syncs.
const (
	meterDelayedSyncs       = "bench_delayed_syncs_total"
	meterDelayedSyncSeconds = "bench_delayed_sync_seconds_total"
)

// BrokerCommand returns the command line with which a quire program runs a broker whose syncs take longer by d.
func BrokerCommand(program string, d time.Duration) []string {
	if d == 0 {
		return []string{program, "serve"}
	}
	return []string{program, "bench", "broker", "--sync-delay", d.String()}
}

// SlowDisk returns the file system for a broker whose syncs take longer by d, and registers the metrics from which
// a run learns their real duration.
func SlowDisk(d time.Duration, registry prometheus.Registerer) vfs.FS {
	disk := delay.NewDisk(vfs.Default, d)
	registry.MustRegister(
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: meterDelayedSyncs, Help: "Syncs with an artificial delay."},
			func() float64 { return float64(disk.Syncs().Count) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: meterDelayedSyncSeconds, Help: "Time spent in syncs with an artificial delay."},
			func() float64 { return disk.Syncs().Sum.Seconds() }),
	)
	return disk
}

// DelayedSyncs returns the delayed syncs so far of the brokers with the given HTTP addresses.
func DelayedSyncs(ctx context.Context, addrs []string) (delay.Total, error) {
	m, err := scrape(ctx, addrs)
	return m.delayedSyncs(), err
}

func (m metricValues) delayedSyncs() delay.Total {
	return delay.Total{Count: int64(m[meterDelayedSyncs]), Sum: time.Duration(m[meterDelayedSyncSeconds] * float64(time.Second))}
}

// DelaysOf summarizes the delays of chunks and syncs.
func DelaysOf(roundTrips, syncs delay.Total) *Delays {
	mean := func(t delay.Total) *float64 {
		if t.Count == 0 {
			return nil
		}
		return new(micros(t.Mean()))
	}
	return &Delays{RoundTrip: mean(roundTrips), Sync: mean(syncs)}
}

// reportDelays reports the delays of the whole run, if the workload has not reported those of its measured phase.
func (r *run) reportDelays(ctx context.Context) {
	if !r.delayed() || r.result.Delays != nil {
		return
	}
	var live []string
	for _, addr := range r.metricsAddrs {
		if _, err := scrapeOne(ctx, addr); err == nil { // some workloads kill a node
			live = append(live, addr)
		}
	}
	syncs, _ := DelayedSyncs(ctx, live) // reported as unknown
	r.result.Delays = DelaysOf(r.network.RoundTrips(), syncs)
}
