package planner

import "github.com/quirelog/quire/internal/metadata/catalog"

// Protection holds the settings of a topic that determine which failures it survives.
type Protection struct {
	// Replicas is 0 for the automatic replication factor.
	Replicas uint8
	// Zones is the number of distinct values of the node attribute Spread that the replicas must span, or 0.
	Spread string
	Zones  uint8
}

// Cover raises p to the protection of a topic with the given settings. Of several zone requirements, it keeps the
// one with the most zones.
func (p *Protection) Cover(s *catalog.Settings) {
	p.Replicas = max(p.Replicas, s.Replicas)
	if !s.SpreadSoft && (s.SpreadMin > p.Zones || s.SpreadMin > 0 && s.SpreadMin == p.Zones && s.Spread < p.Spread) {
		p.Spread, p.Zones = s.Spread, s.SpreadMin
	}
}

// Apply returns the settings of an internal topic with as much of the protection as the nodes can provide. It
// never asks for more replicas or zones than exist, because the internal topic is shared: one demanding topic
// would then make the groups and queues of all others less available.
func (p Protection) Apply(s catalog.Settings, nodes []*catalog.Node) catalog.Settings {
	if s.Replicas = uint8(min(int(p.Replicas), Remaining(nodes))); s.Replicas <= catalog.AutoReplicas {
		s.Replicas = 0
	}
	zones := min(int(p.Zones), catalog.Zones(nodes, p.Spread, inService), max(int(s.Replicas), catalog.AutoReplicas))
	if s.Spread, s.SpreadMin = p.Spread, uint8(zones); zones < 2 {
		s.Spread, s.SpreadMin = catalog.DefaultSettings().Spread, 0
	}
	return s
}
