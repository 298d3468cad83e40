package membership

import (
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// spreadInterval is how often the leadership of each vnode (catalog shard) is moved to its preferred node. It must not
// be a multiple of the election timeout: Raft forgets which voters are active once per timeout and a transfer at that
// moment is skipped, so one coincidence would repeat forever.
const spreadInterval = 5130 * time.Millisecond

// maintainVnodes gives the vnodes (catalog shards) that this node leads the same Raft members as the root
// vnode, and spreads their leadership over the voting nodes.
func (c *Cluster) maintainVnodes() {
	members, leaders := time.NewTicker(maintainInterval), time.NewTicker(spreadInterval)
	defer members.Stop()
	defer leaders.Stop()
	for {
		select {
		case <-c.Context.Done():
			return
		case <-members.C:
			c.followRoot()
		case <-leaders.C:
			for _, v := range c.ledVnodes() {
				if to := planner.VnodeLeader(v.Number, v.Membership()); to != c.Owner.Store && c.Members.Alive(to) && !c.Members.Full(to) {
					v.Prefer(to)
				}
			}
		}
	}
}

// ledVnodes returns the vnodes (catalog shards) that this node leads, except for the root vnode.
func (c *Cluster) ledVnodes() []controlplane.Vnode {
	return slices.DeleteFunc(c.control.Vnodes()[1:], func(v controlplane.Vnode) bool { return !v.Leading() })
}

// followRoot makes one Raft membership change in each vnode (catalog shard) that this node leads and whose
// members differ from those of the root vnode.
func (c *Cluster) followRoot() {
	root := c.control.Root()
	next := func(v controlplane.Vnode) (multiraft.Change, bool) {
		return planner.VnodeMembers(v.Membership(), root.Membership(), c.Members.Alive)
	}
	var changing sync.WaitGroup
	for _, v := range c.ledVnodes() {
		if _, due := next(v); !due {
			continue
		}
		changing.Go(func() {
			if root.Barrier(c.Context) != nil {
				// The root vnode could not be synced. Do not act on a member list that may be outdated.
				return
			}
			if change, due := next(v); due {
				c.change(v, change)
			}
		})
	}
	changing.Wait()
}

// VotersSettled reports whether the control plane's leader considers this node alive, and no Raft group has a
// membership change in progress or due. Until then, a node that replaces a lost one may not have its vote yet.
func (c *Cluster) VotersSettled() bool {
	root := c.control.Root().Membership()
	if _, due := planner.Voters(root, c.members(), c.Members.Alive); due || root.Joint() {
		return false
	}
	return slices.Contains(c.Members.Verdict().Live, c.Owner.Store) && !slices.ContainsFunc(c.control.Vnodes()[1:], func(v controlplane.Vnode) bool {
		m := v.Membership()
		_, due := planner.VnodeMembers(m, root, c.Members.Alive)
		return due || m.Joint()
	})
}
