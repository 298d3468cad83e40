package control

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/tasks"
)

// Vnode is the Raft group of one vnode, as this store sees it.
type Vnode struct {
	Number catalog.Vnode
	c      *Control
}

// Vnode gives the group of a vnode.
func (c *Control) Vnode(v catalog.Vnode) Vnode { return Vnode{v, c} }

// Root is the group that has the nodes and the vnode table.
func (c *Control) Root() Vnode { return c.Vnode(catalog.Root) }

// Vnodes are those that View shows, by rising number.
func (c *Control) Vnodes() (list []Vnode) {
	c.View(func(all *catalog.Catalog) {
		for _, s := range all.Vnodes() {
			list = append(list, c.Vnode(s.Vnode()))
		}
	})
	return list
}

func (v Vnode) group() consensus.GroupID { return GroupOf(v.Number) }

// Leader is the store that leads, as far as this one knows. It does not wait.
func (v Vnode) Leader() (leader ident.StoreID, ok bool) {
	s, _ := v.c.driver.board.see(v.group())
	return s.leader, !s.leader.IsZero()
}

// Leading says whether that is this store.
func (v Vnode) Leading() bool {
	leader, _ := v.Leader()
	return leader == v.c.driver.cfg.Host.Store
}

// Membership is who votes and who follows, as of the commands that are applied here.
// It is empty in a store that nobody has taken in yet. It does not wait.
func (v Vnode) Membership() consensus.Membership {
	s, _ := v.c.driver.board.see(v.group())
	return s.members
}

// ChangeMembers makes a change of members. Only the leader does, others say
// status.Unavailable; it says status.ConditionFailed while another change is not
// finished, and if there is nothing to change. A new store should learn before it
// votes: commands need a majority of those who vote, and it has nothing yet.
func (v Vnode) ChangeMembers(ctx context.Context, change consensus.Change) error {
	ctx, cancel := v.bounded(ctx)
	defer cancel()
	return v.c.driver.changeMembers(ctx, v.group(), change)
}

// Prefer has another voter lead, if this store leads and that one is up to date. It does not wait.
func (v Vnode) Prefer(store ident.StoreID) {
	d := v.c.driver
	d.inbox.post(func() {
		if d.err == nil {
			_ = d.host.Prefer(v.group(), store) // it may have lost the leadership a moment ago
		}
	})
}

// Follow proposes what the vnode has to do because the root has decided so, see catalog.Catalog.Due.
func (v Vnode) Follow(ctx context.Context) error {
	for {
		var due catalog.Command
		if v.c.View(func(all *catalog.Catalog) { due = all.Due(v.Number) }); due == nil {
			return nil
		}
		began := time.Now()
		if _, err := v.c.Propose(ctx, due); err != nil {
			return fmt.Errorf("vnode %d: %w", v.Number, err)
		}
		// A split is work for every node. Clients get most of the time.
		tasks.Pause(ctx, min(8*time.Since(began), time.Second))
	}
}

// Follow returns when all vnodes have done what the root has decided.
func (c *Control) Follow(ctx context.Context) error {
	for v := range catalog.Vnode(catalog.MaxVnodes) { // parents first
		if err := c.Vnode(v).Follow(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Barrier returns nil when View has all that the vnode acknowledged before the call. Callers
// that wait at a time share one question to the leader; a store that is alone asks nobody. The
// error is of status.Unavailable: the leader did not answer in time.
func (v Vnode) Barrier(ctx context.Context) error {
	ctx, cancel := v.bounded(ctx)
	defer cancel()
	return v.c.driver.Barrier(ctx, v.group())
}

// BarrierOf is the barrier of the vnode that has a name, also if that is found to have been split.
func (c *Control) BarrierOf(ctx context.Context, name catalog.Name) error {
	owner := func() (v Vnode) {
		c.View(func(all *catalog.Catalog) { v = c.Vnode(all.Of(name).Vnode()) })
		return v
	}
	for {
		v := owner()
		if err := v.Barrier(ctx); err != nil || v == owner() {
			return err
		}
	}
}

// Barrier is that of all vnodes.
func (c *Control) Barrier(ctx context.Context) error {
	return c.barriers(ctx, func(Vnode) bool { return true })
}

// Complete returns nil when View has something of each vnode. Only a store that has just joined, or has
// missed a split, waits for that.
func (c *Control) Complete(ctx context.Context) error {
	return c.barriers(ctx, func(v Vnode) bool { return len(v.Membership().Members) == 0 })
}

// barriers waits for those of some vnodes at once, and again if they show further vnodes.
func (c *Control) barriers(ctx context.Context, wanted func(Vnode) bool) error {
	for {
		vnodes := c.Vnodes()
		var all errgroup.Group
		for _, v := range vnodes {
			if wanted(v) {
				all.Go(func() error { return v.Barrier(ctx) })
			}
		}
		if err := all.Wait(); err != nil || len(c.Vnodes()) == len(vnodes) {
			return err
		}
	}
}
