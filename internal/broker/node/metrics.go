package node

import (
	"context"
	"math"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/metrics"
	"github.com/quirelog/quire/internal/broker/repair"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/liveness"
)

// registerMetrics registers the metrics that need the assembled broker.
func (b *Broker) registerMetrics() {
	gauge := func(name, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, f)
	}
	b.metrics.RegisterTraffic(func(id ident.TopicID) bool { return b.Topics.Stream(id) != nil })
	b.cfg.Registry.MustRegister(
		newNodeCollector(b), b.rangeSampler(), b.tenantSampler(),
		gauge("quire_disk_size_bytes", "Size of the disk of the data directory, in bytes.", func() float64 {
			usage, err := b.cfg.FS.GetDiskUsage(b.cfg.Dir)
			if err != nil {
				return math.NaN()
			}
			return float64(usage.TotalBytes)
		}),
		gauge("quire_commit_pending_seconds", "Age of the group commit that is waiting for the disk, or 0 if there is none.",
			func() float64 { return b.store.CommitPending().Seconds() }),
		gauge("quire_last_backup_timestamp_seconds",
			"Time at which the cluster's last backup was completed, in seconds since the Unix epoch, or 0 if there is none.",
			func() float64 { return float64(b.lastBackup()) / 1e6 }),
	)
}

// spawn implements metrics.Source.Spawn.
func (b *Broker) spawn(f func(context.Context)) bool {
	return b.Topics.Spawn(func() { f(b.Topics.Context()) })
}

// clusterView is what this broker knows about the nodes without asking any of them. The health metrics use it, because
// they are needed most when the other nodes do not respond.
type clusterView struct {
	// nodes is empty on a single-node broker.
	nodes []*catalog.Node
	alive func(ident.StoreID) bool
}

func (b *Broker) clusterView() clusterView {
	nodes := slices.DeleteFunc(b.Topics.Nodes(), func(n *catalog.Node) bool { return n.Lost })
	_, known := b.control.Root().Leader()
	return clusterView{nodes: nodes, alive: b.aliveFunc(nodes, known && !b.members.CutOff())}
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
	b                                                    *Broker
	nodes, live, alive, fault, led, leading, vnodesUnled *prometheus.Desc
}

func newNodeCollector(b *Broker) *nodeCollector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, labels, nil)
	}
	return &nodeCollector{
		b:           b,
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
	view := c.b.clusterView()
	live, leaderless := 0.0, 0.0
	for _, n := range view.nodes {
		alive := metrics.Bool(view.alive(n.Store))
		gauge(c.alive, alive, n.Name)
		live += alive
		fault := c.b.faultOf(n.Store)
		for _, kind := range []liveness.Kind{liveness.DiskStalled, liveness.LinkFailed, liveness.Unresponsive} {
			gauge(c.fault, metrics.Bool(fault != nil && fault.Kind == kind), n.Name, string(kind))
		}
	}
	for _, v := range c.b.control.Vnodes() {
		leaderless += metrics.Bool(!view.hasLeader(v))
	}
	root := c.b.control.Root()
	led := view.hasLeader(root)
	gauge(c.nodes, float64(max(len(view.nodes), 1)))
	gauge(c.live, max(live, 1))
	gauge(c.led, metrics.Bool(led))
	gauge(c.leading, metrics.Bool(led && root.Leading()))
	gauge(c.vnodesUnled, leaderless)
}

// rangeSampler returns the collector of the replication state of all ranges.
func (b *Broker) rangeSampler() prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, nil, nil) }
	ranges := desc("quire_ranges", "Number of active ranges in the cluster.")
	leaderless := desc("quire_ranges_leaderless",
		"Number of ranges in the cluster that cannot get a leader. An idle range that could elect one is not counted.")
	blocked := desc("quire_ranges_blocked",
		"Number of ranges in the cluster without a majority of live replicas that have free disk space.")
	under := desc("quire_ranges_under_replicated", "Number of ranges in the cluster with fewer live replicas than wanted.")
	segments := desc("quire_segments_under_replicated",
		"Number of sealed segments in the cluster that are assigned to fewer live nodes than wanted.")
	measure := func(_ context.Context, s *metrics.Sample) error {
		view := b.clusterView()
		now := b.conditionsOf(view.nodes, view.alive, repair.AssumeComplete(view.nodes, view.alive))
		totals := b.summaries.metrics.update(b.summaries.metrics.changes(b.control), now)
		sum, unled := totals.ranges, totals.withoutMajority
		for _, t := range b.topicsOfLeaderlessVnodes(view) {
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
		Measure: measure, Spawn: b.spawn, Log: b.log,
	})
}

// topicsOfLeaderlessVnodes returns the topics of the vnodes that have no leader.
func (b *Broker) topicsOfLeaderlessVnodes(view clusterView) (topics []*catalog.Topic) {
	for _, v := range b.control.Vnodes() {
		if !view.hasLeader(v) {
			b.control.View(func(c *catalog.Catalog) {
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
		if countReplicas(r.Open, alive) <= len(r.Open.Replicas)/2 || !alive(r.Owner.Store) && !vnodeHasLeader {
			n++
		}
	}
	return n
}
