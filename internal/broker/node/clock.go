package node

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// maxClockOffset is how far a node's clock may differ from the cluster time before the status reports it. It leaves room
// for the delay of the messages that carry the clock's readings.
const maxClockOffset = 5 * time.Second

// clockProblems returns a problem for each of the nodes whose clock is wrong.
func (b *Broker) clockProblems(nodes []*catalog.Node) (all []*problem) {
	for _, n := range nodes {
		offset, direction := b.clock.OffsetOf(n.Store), "ahead"
		if n.Store == b.owner.Store {
			offset = b.clock.Offset()
		}
		if offset.Abs() <= maxClockOffset {
			continue
		}
		if offset < 0 {
			direction = "behind"
		}
		all = append(all, &problem{
			Kind: "clock_offset", Node: n.Name,
			Summary: fmt.Sprintf("the clock of node %s is %v %s", n.Name, offset.Abs().Round(time.Second), direction),
			Cause:   "it differs from the cluster time, which the node uses instead as long as most clocks are right",
			Remedy:  "repair the time synchronization of its machine; the node needs no restart",
		})
	}
	return all
}

func (b *Broker) registerClockMetrics() {
	b.cfg.Registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "quire_clock_offset_seconds",
			Help: "How far the system clock is ahead of the cluster time, in seconds; negative if it is behind, and 0 while they agree.",
		}, func() float64 { return b.clock.Offset().Seconds() }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "quire_clock_steps_total", Help: "Steps of the system clock by more than a second.",
		}, func() float64 { return float64(b.clock.Steps()) }),
	)
}
