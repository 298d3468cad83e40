package planner

import "github.com/quirelog/quire/internal/metadata/catalog"

// Protection holds the settings of a topic that determine which failures it survives.
type Protection struct {
	// Replicas is 0 for the automatic replication factor.
	Replicas uint8
	// Spread names a node attribute, and Zones is the number of its distinct values that the replicas must span, or 0.
	Spread string
	Zones  uint8
}

// Cover raises the replica and zone counts of p to at least those that the topic settings s require. Of several zone
// requirements, it keeps the one with the most zones.
func (p *Protection) Cover(s *catalog.Settings) {
	p.Replicas = max(p.Replicas, s.Replicas)
	if !s.SpreadSoft && (s.SpreadMin > p.Zones || s.SpreadMin > 0 && s.SpreadMin == p.Zones && s.Spread < p.Spread) {
		p.Spread, p.Zones = s.Spread, s.SpreadMin
	}
}

// Apply returns the settings s of an internal topic with the replica and zone counts of p. It limits both counts to the
// nodes and zones that exist, because the internal topic is shared: otherwise one topic with high requirements would
// make the groups and queues of all other topics less available.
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
