package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// stalledMove counts the segments of a drain or a rebalance that cannot move until an operator acts.
type stalledMove struct {
	// node is the draining node, or empty for a rebalance.
	node     string
	segments int
	// topic names a topic whose replicas setting exceeds maxReplicas, such as "topic orders", or is empty. maxReplicas is
	// the largest setting of which the nodes that are not draining are a majority.
	topic       string
	maxReplicas int
}

// stalledMoves returns the drains and the rebalance that wait for a node that is down or has a full disk, and the drains
// that would leave a range without a majority.
func (rp *Reporter) stalledMoves(s *ClusterStatus, nodes []*catalog.Node, has repair.Holds) (stalled []stalledMove) {
	draining := s.nodesWhere(func(n *NodeStatus) bool { return n.Draining })
	impaired := len(s.nodesWhere(isDead))+len(s.nodesWhere(isFull)) > 0
	if len(draining) == 0 && !(s.Rebalancing && impaired) {
		return nil
	}
	var rebalance ident.SegmentID
	rp.cfg.Control.ViewRoot(func(state *catalog.State) { rebalance = state.Rebalancing() })
	statuses := loadsOf(s.Nodes)
	alive := func(id ident.StoreID) bool { return statuses[id] != nil && statuses[id].Alive }
	writable := func(id ident.StoreID) bool { return alive(id) && !statuses[id].DiskFull }
	counts := map[string]int{}
	count := func(g *catalog.OpenSegment) {
		for _, id := range g.Replicas {
			if n := statuses[id]; n != nil && n.Draining {
				counts[n.Name]++
			}
		}
	}
	staying := len(s.nodesWhere(func(n *NodeStatus) bool { return n.Alive && !n.DiskFull && !n.Draining }))
	remaining := max(planner.Remaining(nodes), 1)
	move := stalledMove{maxReplicas: 2*remaining - 1}
	for _, t := range rp.cfg.Control.Topics() {
		layout := planner.LayoutOf(t.Settings, remaining)
		if layout.Slots > move.maxReplicas && move.topic == "" {
			move.topic = "topic " + t.Name.Short()
		}
		for _, r := range t.Ranges {
			if r.Open != nil && !canLeaveDrainingNodes(r.Open, layout, staying, writable) {
				count(r.Open)
			}
			if !impaired {
				continue // sealed segments can always move
			}
			for i := range r.Segments {
				g := &r.Segments[i].OpenSegment
				whole := func(id ident.StoreID) bool { return has(id, g.ID) }
				sealed := planner.Sealed{ID: g.ID, Have: g.Replicas, Rebalance: g.ID < rebalance}
				next, done := planner.Reassign(nodes, alive, layout, sealed, whole)
				copying := g.CountReplicas(whole) > 0 && g.CountReplicas(func(id ident.StoreID) bool { return writable(id) && !whole(id) }) > 0
				if copying || !slices.Equal(next, g.Replicas) {
					continue
				}
				count(g)
				if sealed.Rebalance && !done {
					counts[""]++
				}
			}
		}
	}
	for _, name := range append(draining, "") {
		if counts[name] > 0 {
			move.node, move.segments = name, counts[name]
			stalled = append(stalled, move)
		}
	}
	return stalled
}

// canLeaveDrainingNodes reports whether a range's open segment has the majority that it needs to be sealed, and whether
// enough nodes that are not draining are writable to form a majority for the next one.
func canLeaveDrainingNodes(open *catalog.OpenSegment, l planner.Layout, staying int, writable func(ident.StoreID) bool) bool {
	return open.CountReplicas(writable) > len(open.Replicas)/2 && staying > l.Slots/2
}

// stalledMoveProblems returns a problem for each drain or rebalance that is waiting for an operator.
func (s *ClusterStatus) stalledMoveProblems() (all []*problem) {
	for _, m := range s.stalled {
		kind, plan, command := "drain_stalled", "the drain of node "+m.node, "drain "+m.node
		if m.node == "" {
			kind, plan, command = "rebalance_stalled", "the rebalance", "rebalance"
		}
		segments := fmt.Sprintf("%d segments", m.segments)
		if m.segments == 1 {
			segments = "1 segment"
		}
		cause, remedy := s.explainStall(m)
		all = append(all, &problem{
			Kind: kind, Node: m.node, Summary: plan + " cannot move " + segments, Cause: cause,
			Remedy: fmt.Sprintf("%s; it then continues automatically, unless you stop it with `quire cluster %s --cancel`", remedy, command),
		})
	}
	return all
}

// explainStall returns the reason why a move is stalled, and its remedy.
func (s *ClusterStatus) explainStall(m stalledMove) (cause, remedy string) {
	var causes, remedies []string
	if dead := strings.Join(s.nodesWhere(isDead), ", "); dead != "" {
		causes = append(causes, "nodes that are down: "+dead)
		remedies = append(remedies, "start "+dead+" again, or run `quire cluster remove NODE` for a node that is lost permanently")
	}
	if full := strings.Join(s.nodesWhere(isFull), ", "); full != "" {
		causes = append(causes, "nodes with full disks: "+full)
		remedies = append(remedies, "free disk space on "+full)
	}
	if len(causes) == 0 {
		return "the remaining nodes would not be a majority of the replicas of " + cmp.Or(m.topic, "a topic"),
			fmt.Sprintf("add a node, or lower the topic's replicas setting to %d or less", m.maxReplicas)
	}
	if m.node != "" {
		remedies = append(remedies, "or add a node")
	}
	return "a copy is deleted only when enough other copies are verified, which has to wait for " + strings.Join(causes, "; and for "),
		strings.Join(remedies, "; ")
}
