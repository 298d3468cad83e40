package node

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/sentinel"
	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/status"
)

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

// vnodeStatuses returns the status of all vnodes, including those without a leader.
func (b *Broker) vnodeStatuses(ctx context.Context) (list []VnodeStatus) {
	var led [catalog.MaxVnodes]bool
	for asked := 0; asked != len(b.control.Vnodes()); { // syncing may reveal more vnodes
		vnodes := b.control.Vnodes()
		var asking sync.WaitGroup
		for _, v := range vnodes {
			asking.Go(func() { led[v.Number] = led[v.Number] || v.Barrier(ctx) == nil })
		}
		asking.Wait()
		asked = len(vnodes)
	}
	b.control.View(func(c *catalog.Catalog) {
		for _, s := range c.Vnodes() {
			_, splitting := c.Due(s.Vnode()).(catalog.SplitVnode)
			list = append(list, VnodeStatus{
				Number: int(s.Vnode()), Parts: s.Parts(), Topics: s.Len(), Ranges: s.Ranges(), Led: led[s.Vnode()], Splitting: splitting,
			})
		}
	})
	if b.cluster == nil {
		return list
	}
	nodes := b.Topics.Nodes()
	for i := range list {
		s := &list[i]
		v := b.control.Vnode(catalog.Vnode(s.Number))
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
func (b *Broker) GrowVnodes(ctx context.Context, to int) error {
	return b.addVnodes(ctx, func(t catalog.Table) ([]catalog.Vnode, error) {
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
func (b *Broker) SplitVnode(ctx context.Context, number int) error {
	return b.addVnodes(ctx, func(t catalog.Table) ([]catalog.Vnode, error) {
		if number < 0 || number >= catalog.MaxVnodes || !t.Has(catalog.Vnode(number)) {
			return nil, status.New(status.InvalidArgument, "vnode %d %w: see `quire cluster vnodes list`", number, sentinel.ErrNotFound)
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
func (b *Broker) addVnodes(ctx context.Context, choose func(catalog.Table) ([]catalog.Vnode, error)) error {
	if err := b.checkCanAddVnodes(ctx); err != nil {
		return err
	}
	var table catalog.Table
	b.control.View(func(c *catalog.Catalog) { table = c.Table() })
	vnodes, err := choose(table)
	if err != nil {
		return err
	}
	if _, err := b.Topics.Propose(ctx, catalog.AddVnodes{Vnodes: vnodes}); err != nil {
		return err
	}
	b.log.Info("adding vnodes to the catalog", "vnodes", vnodes)
	if err := b.control.Follow(ctx); err != nil {
		return status.New(status.Unknown,
			"the split was committed and continues in the background, see `quire cluster vnodes list`: %w", err)
	}
	return nil
}

// checkCanAddVnodes returns an error if the feature level is too low, a disk is full, or a vnode has no leader.
func (b *Broker) checkCanAddVnodes(ctx context.Context) error {
	if err := b.Topics.RequireFeature(feature.Vnodes, "adding a vnode"); err != nil {
		return err
	}
	if b.store.Full() || slices.ContainsFunc(b.Topics.Nodes(), func(n *catalog.Node) bool { return b.members.Alive(n.Store) && b.members.Full(n.Store) }) {
		return status.New(status.DiskFull, "cannot split a vnode while any node's disk is full: every node must store the new vnode")
	}
	ctx, cancel := context.WithTimeout(ctx, membership.CutOffAfter)
	defer cancel()
	for _, v := range b.vnodeStatuses(ctx) {
		if !v.Led {
			return status.New(status.Unavailable, "cannot split a vnode while vnode %d has no leader: it needs a majority of %s",
				v.Number, strings.Join(v.Voters, ", "))
		}
	}
	return nil
}

// maintainVnodes periodically brings the vnodes (catalog shards) that this node leads in line with the root
// vnode. On the root's leader, it also splits vnodes that have grown too large.
func (b *Broker) maintainVnodes() {
	ctx := b.Topics.Context()
	ticker := time.NewTicker(b.cfg.MaintenanceInterval)
	defer ticker.Stop()
	for tick := 0; ; tick++ {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		for _, v := range b.control.Vnodes() {
			if !v.Leading() {
				continue
			}
			if err := v.Follow(ctx); err != nil {
				b.log.Warn("failed to sync vnode with the root vnode", "err", err)
			}
		}
		var add []catalog.Vnode
		if tick%measureEveryTicks == 0 {
			add = b.measureVnodes()
		}
		b.control.View(func(c *catalog.Catalog) { add = append(add, planner.Outgrown(c, b.cfg.VnodeTopics)...) })
		slices.Sort(add)
		add = slices.Compact(add)
		if len(add) == 0 || !b.control.Root().Leading() {
			continue
		}
		if err := b.addVnodes(ctx, func(catalog.Table) ([]catalog.Vnode, error) { return add, nil }); err != nil {
			b.log.Debug("failed to split large vnodes", "err", err)
		}
	}
}
