package health

import (
	"cmp"
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// TopicHealth summarizes the replication state of a topic.
type TopicHealth struct {
	Topic string
	// Ranges is the number of active ranges. Blocked counts those that cannot accept appends because they have
	// no majority of live replicas with free disk space. UnderReplicated counts those with fewer live replicas
	// than wanted.
	Ranges, Blocked, UnderReplicated int
	// Segments is the number of sealed segments, and UnderReplicatedSegments the number with too few replicas.
	Segments, UnderReplicatedSegments int
	// Copies is the lowest replica count of any range or segment, and Wanted is the target.
	Copies, Wanted int
	// TooFewZones is the number of ranges whose live replicas span fewer than ZonesWanted zones. Zones is the
	// lowest zone count of any range, or 0 if the topic has no zone requirement.
	TooFewZones, Zones, ZonesWanted int
}

// topicHealth computes the replication state of a topic.
func topicHealth(t *catalog.Topic, nodes []*catalog.Node, alive, full func(ident.StoreID) bool, has repair.Holds) TopicHealth {
	h := TopicHealth{
		Topic: t.Name.Short(), Wanted: planner.Replicas(t.Settings.Replicas, max(planner.Remaining(nodes), 1)), ZonesWanted: int(t.Settings.SpreadMin),
	}
	h.Copies, h.Zones = h.Wanted, h.ZonesWanted
	for _, r := range t.Ranges {
		for i := range r.Segments {
			g := &r.Segments[i].OpenSegment
			if !slices.ContainsFunc(nodes, func(n *catalog.Node) bool { return g.On(n.Store) }) {
				continue // the segment is only in the bucket, or permanently lost and an operator has accepted that
			}
			h.Segments++
			n := g.CountReplicas(func(s ident.StoreID) bool { return has(s, g.ID) })
			if h.Copies = min(h.Copies, n); n < h.Wanted {
				h.UnderReplicatedSegments++
			}
		}
		if r.Open == nil {
			continue
		}
		h.Ranges++
		if r.Open.CountReplicas(func(s ident.StoreID) bool { return alive(s) && !full(s) }) <= len(r.Open.Replicas)/2 {
			h.Blocked++
		}
		n := r.Open.CountReplicas(alive)
		if h.Copies = min(h.Copies, n); n < h.Wanted {
			h.UnderReplicated++
		}
		if h.ZonesWanted == 0 {
			continue
		}
		zones := catalog.Zones(nodes, t.Settings.Spread, func(n *catalog.Node) bool { return r.Open.On(n.Store) && alive(n.Store) })
		if zones < h.ZonesWanted {
			h.TooFewZones++
			h.Zones = min(h.Zones, zones)
		}
	}
	return h
}

// DescribeTopic extends topics.Admin.DescribeTopic with the nodes that hold each segment.
func (rp *Reporter) DescribeTopic(ctx context.Context, name string) (topics.TopicDescription, error) {
	d, err := rp.cfg.Topics.Admin().DescribeTopic(ctx, name)
	if err != nil || rp.cfg.Cluster == nil {
		return d, err
	}
	limited, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	nodes := slices.DeleteFunc(rp.cfg.Control.Nodes(), func(n *catalog.Node) bool { return n.Lost })
	slices.SortFunc(nodes, func(x, y *catalog.Node) int { return cmp.Compare(x.Name, y.Name) })
	t, err := rp.cfg.Topics.Lookup(name)
	if err != nil {
		return d, err
	}
	has := rp.cfg.Repairer.Inventory(limited, nodes, rp.cfg.Members.Alive)
	replicas := map[ident.SegmentID]catalog.OpenSegment{}
	for _, cr := range t.Info().Ranges {
		for _, g := range cr.All() {
			replicas[g.ID] = g
		}
	}
	for _, r := range d.Ranges {
		for i := range r.Segments {
			s := &r.Segments[i]
			g := replicas[s.ID]
			for _, n := range nodes {
				if g.On(n.Store) && (s.Sealed && has(n.Store, s.ID) || !s.Sealed && rp.cfg.Members.Alive(n.Store)) {
					s.Nodes = append(s.Nodes, n.Name)
				}
			}
		}
	}
	return d, nil
}
