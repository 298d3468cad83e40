package sim

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// firstSharded is the lowest seed whose run splits vnodes.
const firstSharded = 2_000_000

func (s *sim) sharded() bool { return s.cfg.Seed >= firstSharded }

// logEntries returns the length at which a vnode's Raft log is compacted. Sharded runs use a short log, so that
// lagging members miss the split entry and must catch up from a snapshot.
func (s *sim) logEntries() int {
	if s.sharded() {
		return 4
	}
	return 60
}

func nameOf(topic string) catalog.Name {
	return catalog.Name{Tenant: catalog.DefaultTenant, Namespace: catalog.DefaultNamespace, Topic: topic}
}

// shard schedules repeated splits of the topic's vnode, concurrent with the creation of other topics.
func (s *sim) shard() {
	if !s.sharded() {
		return
	}
	s.name = nameOf(fmt.Sprint("t", s.cfg.Seed))
	s.Every(200*time.Millisecond, 4*time.Second, func() { s.onRandomNode((*node).splitVnode) })
	s.Every(20*time.Millisecond, 200*time.Millisecond, func() { s.onRandomNode((*node).createAnother) })
}

func (n *node) splitVnode(t *catalog.Topic) {
	c := n.control.Catalog
	if child, ok := c.Table().Child(c.Of(t.Name).Vnode()); ok && !n.s.Calm && c.Table().Len() < 8 {
		n.control.Propose(catalog.AddVnodes{Vnodes: []catalog.Vnode{child}}, func(plane.Outcome) {})
	}
}

// createAnother creates an unused topic under a name that may collide with other creations, and checks that the
// response matches the catalog.
func (n *node) createAnother(*catalog.Topic) {
	s := n.s
	if s.Calm {
		return
	}
	cmd := catalog.CreateTopic{
		Name: nameOf(fmt.Sprint("other", s.Rand.IntN(100))), Type: catalog.Log, Settings: catalog.DefaultSettings(), Owner: n.owner(),
	}
	binary.BigEndian.PutUint64(cmd.ID[8:], s.Rand.Uint64())
	n.control.Propose(cmd, func(o plane.Outcome) {
		if t, there := s.oracle.truth.Lookup(cmd.Name); o.Known && (!there || (t.ID == cmd.ID) != (o.Err == nil)) {
			s.Fail("I21: creating %s returned %v, but the catalog has %+v", cmd.Name, o.Err, t)
		}
	})
}

// checkTopics verifies that the number of topics visible to this process never decreases and never exceeds the
// true number. The simulation deletes no topics.
func (n *node) checkTopics() {
	now := n.control.Catalog.Len()
	if all := n.s.oracle.truth.Len(); n.s.sharded() && (now < n.topics || now > all) {
		n.s.Fail("I21: n%d sees %d topics after %d, and there are %d", n.Number, now, n.topics, all)
	}
	n.topics = now
}

// maintainVnodes brings the state and membership of the vnodes that this process leads in line with the root
// vnode.
func (n *node) maintainVnodes() {
	for _, state := range n.control.Catalog.Vnodes() {
		v := state.Vnode()
		if !n.control.Leading(v) {
			continue
		}
		if due := n.control.Catalog.Due(v); due != nil {
			n.control.Propose(due, func(plane.Outcome) {})
		}
		if v == catalog.Root {
			continue
		}
		if _, due := n.vnodeMembers(v); due {
			n.control.SyncVnode(catalog.Root, func(ok bool) {
				if c, due := n.vnodeMembers(v); ok && due {
					n.change(v, c)
				}
			})
		} else if m, err := n.control.Membership(v); err == nil && n.s.Chance(20) {
			n.control.Prefer(v, planner.VnodeLeader(v, m))
		}
	}
}

func (n *node) vnodeMembers(v catalog.Vnode) (multiraft.Change, bool) {
	m, _ := n.control.Membership(v)
	root, _ := n.control.Membership(catalog.Root)
	return planner.VnodeMembers(m, root, n.alive)
}

// unsettledVnode describes a vnode that has not converged, because it has pending work or a running process has
// not caught up with it. It returns "" if there is none.
func (s *sim) unsettledVnode() string {
	truth := s.oracle.truth
	for _, state := range truth.Vnodes() {
		v := state.Vnode()
		if due := truth.Due(v); due != nil {
			return fmt.Sprintf("vnode %d has not applied %+v", v, due)
		}
		for _, n := range s.nodes {
			if !n.Up || v == catalog.Root {
				continue
			}
			if _, due := n.vnodeMembers(v); due || n.control.Catalog.Index(v) != truth.Index(v) {
				return fmt.Sprintf("n%d has vnode %d at %d of %d; other members are due: %v", n.Number, v, n.control.Catalog.Index(v), truth.Index(v), due)
			}
		}
	}
	return ""
}
