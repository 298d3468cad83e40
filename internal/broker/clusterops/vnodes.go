package clusterops

import (
	"context"
	"slices"
	"strings"
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/status"
)

// VnodeLimits holds the sizes at which a vnode is split; see the fields of node.Config that start with Vnode.
type VnodeLimits struct {
	Topics        int
	SnapshotBytes int64
}

// Vnodes splits the shards of the catalog, on request and when they grow too large. It is safe for concurrent use.
type Vnodes struct {
	cfg    Config
	limits VnodeLimits
	sizes  vnodeSizes
}

// NewVnodes returns the Vnodes of a broker, and registers the metrics of their sizes.
func NewVnodes(cfg Config, limits VnodeLimits, registry prometheus.Registerer) *Vnodes {
	vs := &Vnodes{cfg: cfg, limits: limits}
	vs.sizes.register(registry, limits.SnapshotBytes)
	return vs
}

// VnodeStatus is the status of a vnode, which is one shard of the catalog.
type VnodeStatus struct {
	Number int
	// Parts describes the size of the vnode (catalog shard): it holds 1/Parts of all possible topic names.
	Parts          int
	Topics, Ranges int
	// Led is set if a majority of the vnode's Raft voters responds. Splitting is set while the vnode (catalog
	// shard) is being split: the new vnode has been requested but not created yet.
	Led, Splitting bool
	// Leader and Voters are node names. They are empty on a single-node broker.
	Leader string
	Voters []string
}

// Statuses returns the status of all vnodes, including those without a leader.
func (vs *Vnodes) Statuses(ctx context.Context) (list []VnodeStatus) {
	var led [catalog.MaxVnodes]bool
	for asked := 0; asked != len(vs.cfg.Control.Vnodes()); { // syncing may reveal more vnodes
		vnodes := vs.cfg.Control.Vnodes()
		var asking sync.WaitGroup
		for _, v := range vnodes {
			asking.Go(func() { led[v.Number] = led[v.Number] || v.Barrier(ctx) == nil })
		}
		asking.Wait()
		asked = len(vnodes)
	}
	vs.cfg.Control.View(func(c *catalog.Catalog) {
		for _, s := range c.Vnodes() {
			_, splitting := c.Due(s.Vnode()).(catalog.SplitVnode)
			list = append(list, VnodeStatus{
				Number: int(s.Vnode()), Parts: s.Parts(), Topics: s.Len(), Ranges: s.Ranges(), Led: led[s.Vnode()], Splitting: splitting,
			})
		}
	})
	if vs.cfg.Cluster == nil {
		return list
	}
	nodes := vs.cfg.Control.Nodes()
	for i := range list {
		s := &list[i]
		v := vs.cfg.Control.Vnode(catalog.Vnode(s.Number))
		if leader, _ := v.Leader(); s.Led {
			s.Leader = membership.NameOf(nodes, leader)
		}
		for _, store := range v.Membership().Voters() {
			s.Voters = append(s.Voters, membership.NameOf(nodes, store))
		}
		slices.Sort(s.Voters)
	}
	return list
}

// GrowVnodes splits the largest vnodes (catalog shards) until the cluster has the given number of them. Once
// the request is stored, it survives restarts. The errors are invalid_argument, not_supported, disk_full,
// unavailable and unknown_outcome.
func (vs *Vnodes) GrowVnodes(ctx context.Context, to int) error {
	return vs.addVnodes(ctx, func(t catalog.Table) ([]catalog.Vnode, error) {
		if to < t.Len() || to > catalog.MaxVnodes {
			return nil, status.New(status.InvalidArgument,
				"vnode count must be between %d and %d, got %d: vnodes cannot be merged", t.Len(), catalog.MaxVnodes, to)
		}
		return t.Lacking(to), nil
	})
}

// SplitVnode moves half of a vnode's topic names to a new vnode. It fails with limit_reached if the vnode
// already has the minimum size. The other errors are invalid_argument, not_supported, disk_full, unavailable
// and unknown_outcome.
func (vs *Vnodes) SplitVnode(ctx context.Context, number int) error {
	return vs.addVnodes(ctx, func(t catalog.Table) ([]catalog.Vnode, error) {
		if number < 0 || number >= catalog.MaxVnodes || !t.Has(catalog.Vnode(number)) {
			return nil, status.NewReason(status.ReasonObjectNotFound, "vnode %d not found: see `quire cluster vnodes list`", number)
		}
		child, ok := t.Child(catalog.Vnode(number))
		if !ok {
			return nil, status.New(status.LimitReached,
				"cannot split vnode %d: it already has the minimum size, 1/%d of all topic names", number, catalog.MaxVnodes)
		}
		return []catalog.Vnode{child}, nil
	})
}

// addVnodes records the new vnodes (catalog shards) that the callback chooses in the catalog's list of vnodes,
// and waits until they have been created.
func (vs *Vnodes) addVnodes(ctx context.Context, choose func(catalog.Table) ([]catalog.Vnode, error)) error {
	if err := vs.checkCanAddVnodes(ctx); err != nil {
		return err
	}
	var table catalog.Table
	vs.cfg.Control.View(func(c *catalog.Catalog) { table = c.Table() })
	vnodes, err := choose(table)
	if err != nil {
		return err
	}
	if _, err := vs.cfg.Topics.Propose(ctx, catalog.AddVnodes{Vnodes: vnodes}); err != nil {
		return err
	}
	vs.cfg.Log.Info("adding vnodes to the catalog", "vnodes", vnodes)
	if err := vs.cfg.Control.Follow(ctx); err != nil {
		return status.New(status.Unknown,
			"the split was committed and continues in the background, see `quire cluster vnodes list`: %w", err)
	}
	return nil
}

// checkCanAddVnodes returns an error if a disk is full or a vnode has no leader.
func (vs *Vnodes) checkCanAddVnodes(ctx context.Context) error {
	if vs.cfg.Store.Full() || slices.ContainsFunc(vs.cfg.Control.Nodes(), func(n *catalog.Node) bool { return vs.cfg.Members.Alive(n.Store) && vs.cfg.Members.Full(n.Store) }) {
		return status.New(status.DiskFull, "cannot split a vnode while any node's disk is full: every node must store the new vnode")
	}
	ctx, cancel := context.WithTimeout(ctx, membership.CutOffAfter)
	defer cancel()
	for _, v := range vs.Statuses(ctx) {
		if !v.Led {
			return status.New(status.Unavailable, "cannot split a vnode while vnode %d has no leader: it needs a majority of %s",
				v.Number, strings.Join(v.Voters, ", "))
		}
	}
	return nil
}

// Run periodically brings the vnodes that this node leads in line with the root vnode, until ctx is done. On the root's leader,
// it also splits vnodes that have grown too large.
func (vs *Vnodes) Run(ctx context.Context) {
	for tick := range tasks.Every(ctx, vs.cfg.Interval) {
		for _, v := range vs.cfg.Control.Vnodes() {
			if !v.Leading() {
				continue
			}
			if err := v.Follow(ctx); err != nil {
				vs.cfg.Log.Warn("failed to sync vnode with the root vnode", "err", err)
			}
		}
		var add []catalog.Vnode
		if tick%measureEveryTicks == 0 {
			add = vs.measureVnodes()
		}
		vs.cfg.Control.View(func(c *catalog.Catalog) { add = append(add, planner.Outgrown(c, vs.limits.Topics)...) })
		slices.Sort(add)
		add = slices.Compact(add)
		if len(add) == 0 || !vs.cfg.Control.Root().Leading() {
			continue
		}
		if err := vs.addVnodes(ctx, func(catalog.Table) ([]catalog.Vnode, error) { return add, nil }); err != nil {
			vs.cfg.Log.Debug("failed to split large vnodes", "err", err)
		}
	}
}
