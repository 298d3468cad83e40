package sim

import (
	"slices"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

// zones is the number of availability zones in a zoned run.
const zones = 3

// zoned reports whether the topic requires replicas in three zones. This holds for caches and counters with an
// even seed and at least three nodes.
func (s *sim) zoned() bool {
	return s.cfg.Type != catalog.Log && s.cfg.Seed%2 == 0 && len(s.nodes) >= zones
}

// zoneOf returns a node's zone attribute. The zone depends only on the name, so a node stays in its zone when
// its disk is replaced.
func (s *sim) zoneOf(name string) map[string]string {
	if !s.zoned() {
		return nil
	}
	return map[string]string{"zone": string('a' + rune(name[0]-'a')%zones)}
}

// checkZoneSpread verifies that a new segment has at most one replica per zone, even while nodes are down, so
// that every acknowledged record is in at least two zones.
func (o *oracle) checkZoneSpread(open *catalog.OpenSegment) {
	if !o.s.zoned() {
		return
	}
	filled := 0
	for _, id := range open.Replicas {
		if !id.IsZero() {
			filled++
		}
	}
	nodes, lost := o.truth.Root().Nodes(), 0
	for _, n := range nodes { // a replica on a store that was lost later still counts for its zone
		if n.Lost && slices.Contains(open.Replicas, n.Store) {
			lost++
		}
	}
	if got := catalog.Zones(nodes, "zone", func(n *catalog.Node) bool { return open.On(n.Store) }); got+lost != filled || filled < zones/2+1 {
		o.s.Fail("L23: %v is on %v, which are %d zones", open.ID, numbersOf(open.Replicas), got)
	}
}
