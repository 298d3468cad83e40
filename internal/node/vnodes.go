package node

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/membership"
	"github.com/quirelog/quire/internal/reconcile"
	"github.com/quirelog/quire/status"
)

// VnodeStatus is one shard of the catalog.
type VnodeStatus struct {
	Number int
	// Parts says how much of all names it has: one of so many equal parts.
	Parts          int
	Topics, Ranges int
	// Led: a majority of its voters answers. Splitting: the vnode table has a child of it that is not there yet.
	Led, Splitting bool
	// Leader and Voters are names of nodes. A broker that is alone has none.
	Leader string
	Voters []string
}

// vnodes looks at all of them. It works without their leaders too.
func (b *Broker) vnodes(ctx context.Context) (list []VnodeStatus) {
	var led [catalog.MaxVnodes]bool
	for asked := 0; asked != len(b.control.Vnodes()); { // the answers may show further ones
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
	nodes := b.Nodes()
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

// GrowVnodes splits the largest vnodes until there are so many. Once that is stored it goes on whatever starts
// again. The errors are invalid_argument, not_supported, disk_full, unavailable and unknown_outcome.
func (b *Broker) GrowVnodes(ctx context.Context, to int) error {
	return b.addVnodes(ctx, func(t catalog.Table) ([]catalog.Vnode, error) {
		if to < t.Len() || to > catalog.MaxVnodes {
			return nil, status.New(status.InvalidArgument, "there can be %d to %d vnodes, not %d: they are never merged", t.Len(), catalog.MaxVnodes, to)
		}
		return t.Lacking(to), nil
	})
}

// SplitVnode has a new vnode take half of the names of one. The errors are those of GrowVnodes, and limit_reached.
func (b *Broker) SplitVnode(ctx context.Context, number int) error {
	return b.addVnodes(ctx, func(t catalog.Table) ([]catalog.Vnode, error) {
		if number < 0 || number >= catalog.MaxVnodes || !t.Has(catalog.Vnode(number)) {
			return nil, status.New(status.InvalidArgument, "there is no vnode %d: see `quire cluster vnodes list`", number)
		}
		child, ok := t.Child(catalog.Vnode(number))
		if !ok {
			return nil, status.New(status.LimitReached, "vnode %d has 1/%d of all names, which is the least", number, catalog.MaxVnodes)
		}
		return []catalog.Vnode{child}, nil
	})
}

// addVnodes enters the vnodes that are chosen into the table, and returns when they are there.
func (b *Broker) addVnodes(ctx context.Context, choose func(catalog.Table) ([]catalog.Vnode, error)) error {
	if err := b.mayAddVnodes(ctx); err != nil {
		return err
	}
	var table catalog.Table
	b.control.View(func(c *catalog.Catalog) { table = c.Table() })
	vnodes, err := choose(table)
	if err != nil {
		return err
	}
	if _, err := b.Propose(ctx, catalog.AddVnodes{Vnodes: vnodes}); err != nil {
		return err
	}
	b.log.Info("the catalog gets further vnodes", "vnodes", vnodes)
	if err := b.control.Follow(ctx); err != nil {
		return status.New(status.Unknown, "the split is stored and goes on by itself, see `quire cluster vnodes list`: %w", err)
	}
	return nil
}

// mayAddVnodes says why this is no time for that.
func (b *Broker) mayAddVnodes(ctx context.Context) error {
	if err := b.Needs(catalog.VnodeLevel, "a further vnode"); err != nil {
		return err
	}
	if b.store.Full() || slices.ContainsFunc(b.Nodes(), func(n *catalog.Node) bool { return b.members.Alive(n.Store) && b.members.Full(n.Store) }) {
		return status.New(status.DiskFull, "no vnode is split while a disk is full: every node stores the new one")
	}
	ctx, cancel := context.WithTimeout(ctx, membership.CutOffAfter)
	defer cancel()
	for _, v := range b.vnodes(ctx) {
		if !v.Led {
			return status.New(status.Unavailable, "no vnode is split while vnode %d has no leader: it needs a majority of %s",
				v.Number, strings.Join(v.Voters, ", "))
		}
	}
	return nil
}

// maintainVnodes has the vnodes that this node leads follow the root, and the root's leader split large ones.
func (b *Broker) maintainVnodes() {
	ctx := b.Context()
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
				b.log.Warn("a vnode has not followed the root yet", "err", err)
			}
		}
		var add []catalog.Vnode
		if tick%measureEveryTicks == 0 {
			add = b.measureVnodes()
		}
		b.control.View(func(c *catalog.Catalog) { add = append(add, reconcile.Outgrown(c, b.cfg.VnodeTopics)...) })
		slices.Sort(add)
		add = slices.Compact(add)
		if len(add) == 0 || !b.control.Root().Leading() {
			continue
		}
		if err := b.addVnodes(ctx, func(catalog.Table) ([]catalog.Vnode, error) { return add, nil }); err != nil {
			b.log.Debug("large vnodes are not split yet", "err", err)
		}
	}
}
