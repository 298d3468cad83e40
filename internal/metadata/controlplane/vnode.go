package controlplane

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// Vnode is a handle to this store's member of one vnode's Raft group.
type Vnode struct {
	Number catalog.Vnode
	c      *Control
}

// Vnode returns the handle for vnode v.
func (c *Control) Vnode(v catalog.Vnode) Vnode { return Vnode{v, c} }

// Root returns the handle for the root vnode, which holds the nodes and the vnode table.
func (c *Control) Root() Vnode { return c.Vnode(catalog.Root) }

// Vnodes returns a handle for each vnode (shard) of the locally applied catalog, in ascending order.
func (c *Control) Vnodes() (list []Vnode) {
	c.View(func(all *catalog.Catalog) {
		for _, s := range all.Vnodes() {
			list = append(list, c.Vnode(s.Vnode()))
		}
	})
	return list
}

func (v Vnode) group() multiraft.GroupID { return GroupOf(v.Number) }

// Leader returns the last known leader of the group. It does not block.
func (v Vnode) Leader() (leader ident.StoreID, ok bool) {
	s, _ := v.c.driver.board.load(v.group())
	return s.leader, !s.leader.IsZero()
}

// Leading reports whether this store is the group's leader.
func (v Vnode) Leading() bool {
	leader, _ := v.Leader()
	return leader == v.c.driver.cfg.Host.Store
}

// Membership returns the group's voters and learners as of the last locally applied entry. It is empty until
// this store has been added to the group. It does not block.
func (v Vnode) Membership() multiraft.Membership {
	s, _ := v.c.driver.board.load(v.group())
	return s.members
}

// ChangeMembers commits a membership change. It fails with status.Unavailable if this store is not the leader,
// and with status.ConditionFailed if another change is in progress or nothing would change. Add a new store as
// a learner first: as a voter it would count towards the quorum before it has caught up.
func (v Vnode) ChangeMembers(ctx context.Context, change multiraft.Change) error {
	ctx, cancel := v.withDefaultTimeout(ctx)
	defer cancel()
	return v.c.driver.changeMembers(ctx, v.group(), change)
}

// Prefer transfers leadership to the given voter, if this store is the leader and the voter is up to date. It
// does not block.
func (v Vnode) Prefer(store ident.StoreID) {
	d := v.c.driver
	d.inbox.post(func() {
		if d.err == nil {
			_ = d.host.TransferIfCaughtUp(v.group(), store) // leadership may just have been lost
		}
	})
}

// Follow proposes the commands that bring this vnode up to date with the root vnode: it records lost nodes and
// performs scheduled splits. See catalog.Catalog.Due.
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
		// Splitting a vnode costs CPU time on every node, so pause between splits to leave most of the CPU to
		// client requests.
		tasks.Pause(ctx, min(8*time.Since(began), time.Second))
	}
}

// Follow brings every vnode up to date with the lost nodes and scheduled splits that the root vnode has
// recorded.
func (c *Control) Follow(ctx context.Context) error {
	for v := range catalog.Vnode(catalog.MaxVnodes) { // parents first
		if err := c.Vnode(v).Follow(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Barrier waits until View reflects everything that the vnode acknowledged before the call. Concurrent callers
// share one ReadIndex request, and a single-member group needs none. It fails with status.Unavailable if the
// leader does not respond in time.
func (v Vnode) Barrier(ctx context.Context) error {
	ctx, cancel := v.withDefaultTimeout(ctx)
	defer cancel()
	return v.c.driver.Barrier(ctx, v.group())
}

// BarrierOf waits until the local catalog reflects every acknowledged change to the given topic name. It calls
// Barrier on the vnode that owns the name, and again on the new owner if a split turns out to have moved the
// name.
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

// Barrier waits until the local catalog reflects every change that any vnode acknowledged before the call.
func (c *Control) Barrier(ctx context.Context) error {
	return c.barriers(ctx, func(Vnode) bool { return true })
}

// Complete waits until this store has some state for every vnode. It blocks only if the store has just joined
// or has missed a split.
func (c *Control) Complete(ctx context.Context) error {
	return c.barriers(ctx, func(v Vnode) bool { return len(v.Membership().Members) == 0 })
}

// barriers calls Barrier concurrently on each vnode that the filter function selects. Catching up may reveal
// newly split vnodes, so it repeats until no new ones appear.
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
