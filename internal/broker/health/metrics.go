package health

import (
	"context"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/liveness"
)

// Collectors returns the metrics of the nodes, the control plane, the ranges and Kafka transactions. spawn is metrics.Source.Spawn.
func (rp *Reporter) Collectors(spawn func(func(context.Context)) bool) []prometheus.Collector {
	return []prometheus.Collector{newNodeCollector(rp), rp.rangeSampler(spawn), newKafkaTxnCollector(rp, spawn)}
}

// clusterView is what this broker knows about the nodes without asking any of them. The health metrics use it, because
// they are needed most when the other nodes do not respond.
type clusterView struct {
	// nodes is empty on a single-node broker.
	nodes []*catalog.Node
	alive func(ident.StoreID) bool
}

func (rp *Reporter) clusterView() clusterView {
	nodes := slices.DeleteFunc(rp.cfg.Control.Nodes(), func(n *catalog.Node) bool { return n.Lost })
	_, known := rp.cfg.Control.Root().Leader()
	return clusterView{nodes: nodes, alive: rp.aliveFunc(nodes, known && !rp.cfg.Members.CutOff())}
}

// hasLeader reports whether a vnode has a live leader and a live majority.
func (v clusterView) hasLeader(vnode controlplane.Vnode) bool {
	leader, known := vnode.Leader()
	voters, live := vnode.Membership().Voters(), 0
	for _, s := range voters {
		if v.alive(s) {
			live++
		}
	}
	return known && v.alive(leader) && live > len(voters)/2
}

// nodeCollector exports the state of the nodes and of the control plane.
type nodeCollector struct {
	reporter                                             *Reporter
	nodes, live, alive, fault, led, leading, vnodesUnled *prometheus.Desc
}

func newNodeCollector(rp *Reporter) *nodeCollector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return &nodeCollector{
		reporter:    rp,
		nodes:       desc("quire_nodes", "Number of nodes in the cluster; 1 on a single-node broker."),
		live:        desc("quire_nodes_alive", "Number of nodes that this broker considers alive, including itself."),
		alive:       desc("quire_node_alive", "1 if this broker considers the node alive.", "node"),
		fault:       desc("quire_node_fault", "1 if the node is running but cannot do its work, for this cause.", "node", "cause"),
		led:         desc("quire_control_plane_has_leader", "1 if this broker is in contact with a leader of the control plane."),
		leading:     desc("quire_control_plane_is_leader", "1 if this broker is the leader of the control plane."),
		vnodesUnled: desc("quire_vnodes_leaderless", "Number of catalog vnodes for which this broker knows no live leader."),
	}
}

// Describe implements prometheus.Collector.
func (c *nodeCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.nodes, c.live, c.alive, c.fault, c.led, c.leading, c.vnodesUnled} {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *nodeCollector) Collect(ch chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	view := c.reporter.clusterView()
	live, leaderless := 0.0, 0.0
	for _, n := range view.nodes {
		alive := metrics.Bool(view.alive(n.Store))
		gauge(c.alive, alive, n.Name)
		live += alive
		fault := c.reporter.faultOf(n.Store)
		for _, kind := range []liveness.Kind{liveness.DiskStalled, liveness.LinkFailed, liveness.Unresponsive} {
			gauge(c.fault, metrics.Bool(fault != nil && fault.Kind == kind), n.Name, string(kind))
		}
	}
	for _, v := range c.reporter.cfg.Control.Vnodes() {
		leaderless += metrics.Bool(!view.hasLeader(v))
	}
	root := c.reporter.cfg.Control.Root()
	led := view.hasLeader(root)
	gauge(c.nodes, float64(max(len(view.nodes), 1)))
	gauge(c.live, max(live, 1))
	gauge(c.led, metrics.Bool(led))
	gauge(c.leading, metrics.Bool(led && root.Leading()))
	gauge(c.vnodesUnled, leaderless)
}

// rangeSampler returns the collector of the replication state of all ranges.
func (rp *Reporter) rangeSampler(spawn func(func(context.Context)) bool) prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, nil, nil) }
	ranges := desc("quire_ranges", "Number of active ranges in the cluster.")
	leaderless := desc("quire_ranges_leaderless",
		"Number of ranges in the cluster that cannot get a leader. An idle range that could elect one is not counted.")
	blocked := desc("quire_ranges_blocked",
		"Number of ranges in the cluster without a majority of live replicas that have free disk space.")
	under := desc("quire_ranges_under_replicated", "Number of ranges in the cluster with fewer live replicas than wanted.")
	segments := desc("quire_segments_under_replicated",
		"Number of sealed segments in the cluster that are assigned to fewer live nodes than wanted.")
	var summary replicationSummary
	measure := func(_ context.Context, s *metrics.Sample) error {
		view := rp.clusterView()
		now := rp.conditionsOf(view.nodes, view.alive, repair.AssumeComplete(view.nodes, view.alive))
		totals := summary.update(summary.changes(rp.cfg.Control), now)
		sum, unled := totals.ranges, totals.withoutMajority
		for _, t := range rp.topicsOfLeaderlessVnodes(view) {
			unled += leaderlessRanges(t, now.isAlive, false) - leaderlessRanges(t, now.isAlive, true)
		}
		s.Add(ranges, float64(sum.Ranges))
		s.Add(leaderless, float64(unled))
		s.Add(blocked, float64(sum.Blocked))
		s.Add(under, float64(sum.UnderReplicated))
		s.Add(segments, float64(sum.UnderReplicatedSegments))
		return nil
	}
	return metrics.NewSampler(metrics.Source{
		Name: "ranges", Descs: []*prometheus.Desc{ranges, leaderless, blocked, under, segments},
		Measure: measure, Spawn: spawn, Log: rp.cfg.Log,
	})
}

// topicsOfLeaderlessVnodes returns the topics of the vnodes that have no leader.
func (rp *Reporter) topicsOfLeaderlessVnodes(view clusterView) (topics []*catalog.Topic) {
	for _, v := range rp.cfg.Control.Vnodes() {
		if !view.hasLeader(v) {
			rp.cfg.Control.View(func(c *catalog.Catalog) {
				topics = slices.AppendSeq(topics, c.State(v.Number).After(catalog.Name{}))
			})
		}
	}
	return topics
}

// leaderlessRanges returns the number of a topic's ranges that cannot get a leader. A range does not count
// merely because its leader is dead, since failover happens on demand. It counts if failover is impossible,
// because that needs both a majority of the range's replicas and a catalog that accepts commands.
func leaderlessRanges(t *catalog.Topic, alive func(ident.StoreID) bool, vnodeHasLeader bool) (n int) {
	for _, r := range t.Ranges {
		if r.Open == nil {
			continue
		}
		if r.Open.CountReplicas(alive) <= len(r.Open.Replicas)/2 || !alive(r.Owner.Store) && !vnodeHasLeader {
			n++
		}
	}
	return n
}
