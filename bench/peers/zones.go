package main

import (
	"context"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/cli/bench"
	"github.com/quirelog/quire/internal/cli/delay"
)

// The delays of the shapes that imitate three zones with cloud disks.
const (
	zoneRoundTrip = 1500 * time.Microsecond
	zoneSync      = 2500 * time.Microsecond
)

// delays holds the artificial delays of a deployment. The zero value has none.
type delays struct {
	network *delay.Network
	sync    time.Duration
}

// zoneShapes returns the benchmarks that run with delays.
func zoneShapes() []shape {
	return []shape{{
		name: "zones/set-4k-p16", workload: workload{protocolRedis, opSetLarge, pipelineDepth}, target: target{ratio: 0.5}, unit: "/s",
		measure: (*targetRun).rateAcrossZones,
	}}
}

// rateAcrossZones compares the throughput of a cluster with delays with that of one without. The connections are
// spread over all nodes.
func (t *targetRun) rateAcrossZones(ctx context.Context, w workload) (results []pairedRuns, err error) {
	const nodes = 3
	// Each binary has a delayed cluster, followed by its baseline.
	var clusters deployments
	defer func() { clusters.stop() }()
	meters := make([]delayMeter, 2*len(t.quires))
	for i := range meters {
		var d delays
		if i%2 == 0 {
			d = delays{delay.NewNetwork(zoneRoundTrip), zoneSync}
			defer d.network.Close()
		}
		c, err := startQuire(ctx, t.quires[i/2], t.dir, binaryLabel(i/2), nodes, brokerOptions{delays: d})
		if clusters = append(clusters, c); err != nil {
			return nil, err
		}
		meters[i] = delayMeter{network: d.network, nodes: c}
	}
	rates, err := alternate(t.alternations, len(clusters), func(i int) (float64, error) {
		var s sample
		err := meters[i].during(ctx, func() (err error) {
			s, err = t.sample(ctx, w, clusters[i]...)
			return err
		})
		return s.perSecond(), err
	})
	if err != nil {
		return nil, err
	}
	for i := range t.quires {
		results = append(results, pairedRuns{rates[2*i], rates[2*i+1]})
		t.notes = append(t.notes, fmt.Sprintf("%s, binary %s: %s", w, binaryLabel(i), &meters[2*i]))
	}
	return results, nil
}

// delayMeter adds up the delays that a deployment achieved while it was measured.
type delayMeter struct {
	network           *delay.Network
	nodes             deployment
	roundTrips, syncs delay.Total
}

// during calls measure and records the delays in the meantime.
func (m *delayMeter) during(ctx context.Context, measure func() error) error {
	var addrs []string
	for _, n := range m.nodes {
		addrs = append(addrs, n.addrs[protocolHTTP])
	}
	syncsBefore, err := bench.DelayedSyncs(ctx, addrs)
	if err != nil {
		return err
	}
	roundTripsBefore := m.network.RoundTrips()
	if err := measure(); err != nil {
		return err
	}
	m.roundTrips = m.roundTrips.Add(m.network.RoundTrips().Since(roundTripsBefore))
	syncs, err := bench.DelayedSyncs(ctx, addrs)
	m.syncs = m.syncs.Add(syncs.Since(syncsBefore))
	return err
}

// String describes the requested and the achieved delays.
func (m *delayMeter) String() string {
	text := fmt.Sprintf("syncs delayed by %s took %s on average", zoneSync, m.syncs.Mean().Round(10*time.Microsecond))
	if m.network != nil {
		text += fmt.Sprintf(", and round trips of %s took %s", zoneRoundTrip, m.roundTrips.Mean().Round(10*time.Microsecond))
	}
	return text
}
