package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// members is a process's liveness state: when it last received a message from each store, and the live set
// announced by the root leader. All stores count as alive until the first announcement.
type members struct {
	heard    map[ident.StoreID]quorum.Instant
	live     map[ident.StoreID]bool
	told     quorum.Instant
	entering bool
}

func (n *node) alive(s ident.StoreID) bool {
	return s == n.store || n.members.live == nil || n.members.live[s]
}

// renew requests lease renewals from all other processes. The requests also serve as heartbeats.
func (n *node) renew() {
	for _, to := range n.s.nodes {
		if to == n || to.Lost {
			continue
		}
		ask := n.leases.Renewal(n.Clock(), to.store)
		n.Send(to.Machine, func() {
			to.members.heard[n.store] = to.Clock()
			g, ok := to.leases.Grant(to.Clock(), ask)
			if !ok {
				return
			}
			grant := func() {
				to.Send(n.Machine, func() {
					n.members.heard[to.store] = n.Clock()
					n.leases.Granted(n.Clock(), g)
				})
			}
			if to.s.Calm || !to.s.Chance(8) {
				grant()
				return
			}
			to.Later(to.s.Between(0, 290*time.Millisecond), grant)
		})
	}
}

// register records in the catalog that this process now runs the node, replacing the process from before the
// last restart. A node that is not a member of the root Raft group asks another node to propose the command.
func (n *node) register() {
	if n.members.entering {
		return
	}
	by := n
	if !n.control.Joined() || n.control.Leader(catalog.Root).IsZero() && n.s.Chance(2) {
		by = n.s.randomMember() // not a member yet, or removed without knowing it
	} else if known, ok := n.control.Catalog.Root().Node(n.store); ok && known.Process == n.owner().Process {
		return
	} else if m, err := n.control.Membership(catalog.Root); err == nil {
		if _, in := m.Find(n.store); !in {
			by = n.s.randomMember() // removed from the group, so it will not learn of a new leader
		}
	}
	if by == nil {
		return
	}
	n.members.entering = true
	n.InputAfter(2*time.Second, func() { n.members.entering = false })
	self := catalog.Node{Store: n.store, Process: n.owner().Process, Name: n.name, Joined: n.WallClock(), Attrs: n.s.zoneOf(n.name)}
	n.SendOnce(by.Machine, func() { by.admit(self) })
}

// registered reports whether this store is in the local catalog's node list.
func (n *node) registered() bool {
	_, ok := n.control.Catalog.Root().Node(n.store)
	return ok
}

// randomMember returns a random running node that believes it is in the root group, or nil.
func (s *sim) randomMember() *node {
	up := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool {
		return !n.Up || n.control == nil || !n.control.Joined()
	})
	if len(up) == 0 {
		return nil
	}
	return up[s.Rand.IntN(len(up))]
}

// admit proposes the registration of a node.
func (n *node) admit(self catalog.Node) {
	put := catalog.PutNode{Node: self}
	if known, ok := n.control.Catalog.Root().Node(self.Store); ok {
		put.Before, put.Node.Joined = known.Process, known.Joined
	}
	for _, o := range n.control.Catalog.Root().Nodes() {
		if o.Name == self.Name && o.Store != self.Store && !o.Lost && !n.alive(o.Store) {
			put.Replaces = o.Store // the node lost its disk and is rejoining with a new store ID
		}
	}
	n.control.Propose(put, func(plane.Outcome) {})
}

// maintain announces the live set and adjusts the root group's membership. It does nothing unless this process
// is the root leader.
func (n *node) maintain() {
	if !n.control.Leading(catalog.Root) {
		return
	}
	now := n.Clock()
	nodes := n.control.Catalog.Root().Nodes()
	live := map[ident.StoreID]bool{n.store: true}
	for _, o := range nodes {
		if at, ok := n.members.heard[o.Store]; ok && !o.Lost && now < at.Add(n.s.timing.dead) {
			live[o.Store] = true
		}
	}
	if !maps.Equal(live, n.members.live) || now >= n.members.told.Add(300*time.Millisecond) {
		n.members.live, n.members.told = live, now
		for _, o := range nodes {
			if to := n.s.nodeOf(o.Store); to != n && !to.Lost {
				n.Send(to.Machine, func() { to.members.live = live })
			}
		}
	}
	m, err := n.control.Membership(catalog.Root)
	if err != nil {
		return
	}
	if c, ok := planner.Voters(m, nodes, n.alive); ok {
		n.change(catalog.Root, c)
	}
}

func (n *node) change(v catalog.Vnode, c multiraft.Change) {
	if n.control.Change(v, c) {
		n.s.counts.MemberChanges++
		n.s.Logf("n%d: changes the members of vnode %d: votes %v, learn %v, leave %v", n.Number, v, names(c.Voters), names(c.Learners), names(c.Remove))
	}
}

func names(stores []ident.StoreID) (list []int) {
	for _, s := range stores {
		list = append(list, int(s[0])-1)
	}
	return list
}

// place chooses the replicas of a new segment with the given writer.
func (n *node) place(t *catalog.Topic, id ident.RangeID, version uint64, writer ident.StoreID) []ident.StoreID {
	nodes := n.control.Catalog.Root().Nodes()
	return planner.Place(nodes, n.alive, planner.LayoutOf(t.Settings, max(planner.Remaining(nodes), 1)), uint64(id)<<32^version, writer)
}

// deleteRetired deletes the segments that the catalog has retired on this store, and confirms their deletion
// (D7).
func (n *node) deleteRetired() {
	if n.s.rule == ruleRetired {
		n.deleteUnlisted()
		return
	}
	retired := n.control.Catalog.Of(n.s.name).RetiredOn(n.store)
	if len(retired) > 20 {
		retired = retired[:20]
	}
	if len(retired) == 0 {
		return
	}
	for _, r := range retired {
		if g := n.Disk.Copy(r.Segment); g != nil {
			if p := n.drivers[g.Range]; p != nil {
				p.step().Forget(r.Segment)
			}
		}
	}
	n.Disk.Submit(func() quorum.WriteOutcome {
		for _, r := range retired {
			n.forget(r.Segment)
		}
		return quorum.Durable
	}, func(done quorum.WriteOutcome) {
		if done == quorum.Durable {
			n.control.Propose(catalog.ConfirmRetired{Retired: retired}, func(plane.Outcome) {})
		}
	})
}

// deleteUnlisted is a deliberately buggy version of deleteRetired, used to show that the simulation detects the
// bug. It deletes any unsealed replica that the local catalog does not list as open, without waiting for the
// catalog to mark it for deletion.
func (n *node) deleteUnlisted() {
	t := n.topic()
	if t == nil {
		return
	}
	for _, p := range n.order {
		cr, ok := t.Range(p.id)
		for _, id := range slices.Clone(n.Disk.Open(p.id)) {
			if !ok || cr.Open == nil || cr.Open.ID != id {
				n.forget(id)
			}
		}
	}
}

// forget deletes a replica, and fails the run if the segment is still assigned to this store.
func (n *node) forget(id ident.SegmentID) {
	if g := n.s.oracle.segment(id); n.Disk.Copy(id) != nil && g != nil && g.On(n.store) {
		n.s.Fail("I17: n%d deleted %v, which is still assigned to it", n.Number, id)
	}
	n.Disk.Forget(id)
}
