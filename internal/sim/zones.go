package sim

import (
	"slices"

	"github.com/quirelog/quire/internal/catalog"
)

// zones is how many there are in a run that has any.
const zones = 3

// zoned says whether the topic demands copies in three zones: half of the topics that are
// read by key do, where there are as many.
func (s *sim) zoned() bool {
	return s.cfg.Type != catalog.Log && s.cfg.Seed%2 == 0 && len(s.nodes) >= zones
}

// zoneOf is where a node stands. One that comes back with another disk stands there as well.
func (s *sim) zoneOf(name string) map[string]string {
	if !s.zoned() {
		return nil
	}
	return map[string]string{"zone": string('a' + rune(name[0]-'a')%zones)}
}

// spread: no zone has two copies of a segment, whoever is dead, so that what is acknowledged
// is in two of them.
func (o *oracle) spread(open *catalog.OpenSegment) {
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
	for _, n := range nodes { // a copy on a store that was lost since is in its zone
		if n.Lost && slices.Contains(open.Replicas, n.Store) {
			lost++
		}
	}
	if got := catalog.Zones(nodes, "zone", func(n *catalog.Node) bool { return open.On(n.Store) }); got+lost != filled || filled < zones/2+1 {
		o.s.Fail("L23: %v is on %v, which are %d zones", open.ID, numbersOf(open.Replicas), got)
	}
}
