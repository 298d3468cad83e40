package planner

import (
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
)

// group returns a membership with the given voters and learners.
func group(voters, learners []int) (m multiraft.Membership) {
	m.Next = 1
	for _, n := range voters {
		m.State.Voters = append(m.State.Voters, uint64(m.Next))
		m.Members = append(m.Members, multiraft.Member{ID: m.Next, Store: store(n)})
		m.Next++
	}
	for _, n := range learners {
		m.State.Learners = append(m.State.Learners, uint64(m.Next))
		m.Members = append(m.Members, multiraft.Member{ID: m.Next, Store: store(n)})
		m.Next++
	}
	return m
}

func stores(nodes ...int) (list []ident.StoreID) {
	for _, n := range nodes {
		list = append(list, store(n))
	}
	return list
}

func TestVoters(t *testing.T) {
	lost := func(size int, gone ...int) []*catalog.Node {
		nodes := anywhere(size)
		for _, n := range gone {
			nodes[n-1].Lost = true
		}
		return nodes
	}
	draining := func(size int, leaving ...int) []*catalog.Node {
		nodes := anywhere(size)
		for _, n := range leaving {
			nodes[n-1].Draining = true
		}
		return nodes
	}
	type change = multiraft.Change
	for name, c := range map[string]struct {
		voters, learners []int
		nodes            []*catalog.Node
		dead             []int
		want             change
	}{
		"alone":                              {[]int{1}, nil, anywhere(1), nil, change{}},
		"alone and not registered":           {[]int{1}, nil, nil, nil, change{}},
		"new nodes learn":                    {[]int{1}, nil, anywhere(3), nil, change{Learners: stores(2, 3)}},
		"dead nodes wait":                    {[]int{1}, nil, anywhere(3), []int{3}, change{Learners: stores(2)}},
		"two are one voter":                  {[]int{1}, []int{2}, anywhere(2), nil, change{}},
		"three vote":                         {[]int{1}, []int{2, 3}, anywhere(3), nil, change{Voters: stores(2, 3)}},
		"four are three voters":              {[]int{1, 2, 3}, []int{4}, anywhere(4), nil, change{}},
		"five vote":                          {[]int{1, 2, 3}, []int{4, 5}, anywhere(5), nil, change{Voters: stores(4, 5)}},
		"from one to five":                   {[]int{1}, []int{2, 3, 4, 5, 6}, anywhere(6), nil, change{Voters: stores(2, 3, 4, 5)}},
		"a dead voter stays":                 {[]int{1, 2, 3}, nil, anywhere(3), []int{2}, change{}},
		"a learner takes a dead one's place": {[]int{1, 2, 3}, []int{4}, anywhere(4), []int{2}, change{Voters: stores(4), Remove: stores(2)}},
		"a dead learner takes no place":      {[]int{1, 2, 3}, []int{4}, anywhere(4), []int{2, 4}, change{}},
		"a lost one leaves":                  {[]int{1, 2, 3}, []int{4}, lost(4, 3), nil, change{Voters: stores(4), Remove: stores(3)}},
		"a lost learner leaves":              {[]int{1, 2, 3}, []int{4}, lost(4, 4), nil, change{Remove: stores(4)}},
		"a lost one that runs stays out":     {[]int{1}, nil, lost(2, 2), nil, change{}},
		"a lost one comes and goes":          {[]int{1, 2, 3}, []int{4}, lost(5, 4), nil, change{Remove: stores(4), Learners: stores(5)}},
		"two left of three, first":           {[]int{1, 2, 3}, nil, lost(3, 1), nil, change{Remove: stores(1)}},
		"two left of three, then":            {[]int{2, 3}, nil, lost(3, 1), nil, change{Remove: stores(3)}},
		"two left of three, and a new node":  {[]int{2, 3}, nil, lost(4, 1), nil, change{Learners: stores(4)}},
		"four of five, the dead one leaves":  {[]int{1, 2, 3, 4, 5}, nil, lost(5, 2), []int{3}, change{Remove: stores(2, 3)}},
		"one draining voter of three stays":  {[]int{1, 2, 3}, nil, draining(3, 1), nil, change{}},
		"two draining voters of three leave": {[]int{1, 2, 3}, nil, draining(3, 1, 2), nil, change{Remove: stores(1, 2)}},
		"a dead draining voter leaves first": {[]int{1, 2, 3}, []int{4, 5}, draining(5, 2, 3), []int{2, 5}, change{Voters: stores(4), Remove: stores(2)}},
		"no shrinking to a dead voter":       {[]int{1, 2, 3}, nil, draining(3, 1, 2), []int{3}, change{}},
		"the only voter drains, first":       {[]int{1}, []int{2}, draining(2, 1), nil, change{Voters: stores(2)}},
		"the only voter drains, then":        {[]int{1, 2}, nil, draining(2, 1), nil, change{Remove: stores(1)}},
		"the only voter has no successor":    {[]int{1}, []int{2}, draining(2, 1), []int{2}, change{}},
		"never a majority at once":           {[]int{1, 2, 3}, []int{4, 5}, lost(5, 2, 3), nil, change{Voters: stores(4), Remove: stores(3)}},
	} {
		t.Run(name, func(t *testing.T) {
			got, any := Voters(group(c.voters, c.learners), c.nodes, but(c.dead...))
			if diff := cmp.Diff(c.want, got); diff != "" || any != (len(got.Voters)+len(got.Learners)+len(got.Remove) > 0) {
				t.Errorf("changes %v, (-want +got):\n%s", any, diff)
			}
		})
	}
}

func TestVotersSpreadOverZones(t *testing.T) {
	type change = multiraft.Change
	five := []int{1, 2, 3, 4, 5}
	for name, c := range map[string]struct {
		voters, learners []int
		zones            string
		dead             []int
		want             change
	}{
		"to the emptiest zone":     {five, []int{6, 7}, "a a a b b b c", nil, change{Voters: stores(7), Remove: stores(3)}},
		"three voters":             {[]int{1, 2, 3}, []int{4}, "a a b c", nil, change{Voters: stores(4), Remove: stores(2)}},
		"no zone has a majority":   {five, []int{6}, "a a b b c d", nil, change{}},
		"two zones cannot be even": {five, []int{6}, "a a a b b b", nil, change{}},
		"not to a dead learner":    {five, []int{6}, "a a a b b c", []int{6}, change{}},
		"not to an unknown zone":   {five, []int{6}, "a a a b b ", nil, change{}},
		"a single voter stays":     {[]int{1}, []int{2}, "a b", nil, change{}},
	} {
		got, due := Voters(group(c.voters, c.learners), cluster(strings.Split(c.zones, " ")...), but(c.dead...))
		if diff := cmp.Diff(c.want, got); diff != "" || due != (len(got.Voters) > 0) {
			t.Errorf("%s: changes %v, (-want +got):\n%s", name, due, diff)
		}
	}
}

func TestVotersWaitForPendingChange(t *testing.T) {
	for name, change := range map[string]func(*raftpb.ConfState){
		"joint":         func(s *raftpb.ConfState) { s.VotersOutgoing = []uint64{1} },
		"learners next": func(s *raftpb.ConfState) { s.LearnersNext = []uint64{1} },
	} {
		m := group([]int{1}, []int{2, 3})
		change(&m.State)
		if c, any := Voters(m, anywhere(3), everybody); any {
			t.Errorf("%s: %+v", name, c)
		}
	}
}

// life models a cluster whose nodes join, fail and are lost, and the Raft group that Voters maintains for it.
type life struct {
	nodes []*catalog.Node
	up    map[ident.StoreID]bool
	group multiraft.Membership
	// vnode is a second group, which VnodeMembers makes follow the first.
	vnode multiraft.Membership
}

func (l *life) live(s ident.StoreID) bool { return l.up[s] }

// voters returns the number of a group's voters and the number of its live voters.
func (l *life) voters(m multiraft.Membership) (all, up int) {
	for _, s := range m.Voters() {
		if all++; l.up[s] {
			up++
		}
	}
	return all, up
}

// available reports whether both groups have a live majority.
func (l *life) available() bool {
	return !slices.ContainsFunc([]multiraft.Membership{l.group, l.vnode}, func(m multiraft.Membership) bool {
		all, up := l.voters(m)
		return up <= all/2
	})
}

// TestVotersConverge lets nodes join, fail, drain and be removed. While a majority is up, the group must converge in a
// few steps, each of which keeps a live majority.
func TestVotersConverge(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		l := &life{nodes: anywhere(1), up: map[ident.StoreID]bool{store(1): true}, group: group([]int{1}, nil), vnode: group([]int{1}, nil)}
		t.Repeat(map[string]func(*rapid.T){
			"join": func(t *rapid.T) {
				if len(l.nodes) == 12 {
					t.Skip("enough")
				}
				l.nodes = anywhereAfter(l.nodes)
				l.nodes[len(l.nodes)-1].Attrs = map[string]string{"zone": rapid.SampledFrom([]string{"", "a", "a", "b", "c"}).Draw(t, "zone")}
				l.up[store(len(l.nodes))] = true
			},
			"go": func(t *rapid.T) { l.down(t) },
			"lose": func(t *rapid.T) {
				if n := l.down(t); n != nil {
					n.Lost = true
				}
			},
			"come": func(t *rapid.T) {
				if n := rapid.SampledFrom(l.nodes).Draw(t, "node"); !n.Lost {
					l.up[n.Store] = true
				}
			},
			"drain or cancel": func(t *rapid.T) {
				n := rapid.SampledFrom(l.nodes).Draw(t, "node")
				n.Draining = !n.Draining && !n.Lost
			},
			"remove drained": l.removeDrained,
			"step":           func(t *rapid.T) { l.step(t) },
			"follow":         func(t *rapid.T) { l.follow(t) },
			"settle":         l.settle,
		})
		l.settle(t)
	})
}

func anywhereAfter(nodes []*catalog.Node) []*catalog.Node {
	return append(nodes, &catalog.Node{Store: store(len(nodes) + 1)})
}

// down stops a node, unless a group would lose its majority.
func (l *life) down(t *rapid.T) *catalog.Node {
	n := rapid.SampledFrom(l.nodes).Draw(t, "node")
	was := l.up[n.Store]
	l.up[n.Store] = false
	if !l.available() {
		l.up[n.Store] = was
		return nil
	}
	return n
}

// removeDrained removes all drained nodes that MayLeave allows, at the same time.
func (l *life) removeDrained(t *rapid.T) {
	leaving := slices.DeleteFunc(slices.Clone(l.nodes), func(n *catalog.Node) bool {
		return !n.Draining || !MayLeave(l.group, n.Store, l.nodes, l.live) || !MayLeave(l.vnode, n.Store, l.nodes, l.live)
	})
	for _, n := range leaving {
		n.Lost, n.Draining, l.up[n.Store] = true, false, false
	}
	if !l.available() {
		t.Fatal("a group has no live majority after the removal of drained nodes")
	}
}

// follow applies the next change from VnodeMembers and reports whether there was one.
func (l *life) follow(t *rapid.T) bool {
	c, any := VnodeMembers(l.vnode, l.group, l.live)
	if applyChange(&l.vnode, c); !l.available() {
		t.Fatalf("the vnode has no live majority after %+v", c)
	}
	return any
}

// step applies the next change from Voters and reports whether there was one.
func (l *life) step(t *rapid.T) bool {
	c, any := Voters(l.group, l.nodes, l.live)
	if !any {
		return false
	}
	before, upBefore := l.voters(l.group)
	removed := 0
	for _, s := range c.Remove {
		id, ok := l.group.Find(s)
		if !ok {
			t.Fatalf("removed store %v is not a member", s)
		}
		if l.group.Voter(id) {
			removed++
		}
	}
	if removed > before/2 && before-removed != 1 {
		t.Fatalf("%d of %d voters leave at once: %+v", removed, before, c)
	}
	applyChange(&l.group, c)
	draining := slices.ContainsFunc(l.nodes, func(n *catalog.Node) bool { return n.Draining && slices.Contains(l.group.Voters(), n.Store) })
	if upBefore > 2 && len(l.group.Voters()) == 2 && draining {
		t.Fatalf("the quorum depends on a draining voter after %+v", c)
	}
	if all, up := l.voters(l.group); up <= all/2 {
		t.Fatalf("%d of %d voters are up after %+v", up, all, c)
	}
	return true
}

// applyChange applies a membership change as Raft would.
func applyChange(m *multiraft.Membership, c multiraft.Change) {
	without := func(ids []uint64, id multiraft.PeerID) []uint64 {
		return slices.DeleteFunc(slices.Clone(ids), func(i uint64) bool { return i == uint64(id) })
	}
	for _, s := range slices.Concat(c.Voters, c.Learners, c.Remove) {
		id, ok := m.Find(s)
		if !ok {
			id = m.Next
			m.Next++
			m.Members = append(slices.Clone(m.Members), multiraft.Member{ID: id, Store: s})
		}
		m.State.Voters, m.State.Learners = without(m.State.Voters, id), without(m.State.Learners, id)
		switch {
		case slices.Contains(c.Voters, s):
			m.State.Voters = append(m.State.Voters, uint64(id))
		case slices.Contains(c.Learners, s):
			m.State.Learners = append(m.State.Learners, uint64(id))
		default:
			m.Members = slices.DeleteFunc(slices.Clone(m.Members), func(r multiraft.Member) bool { return r.ID == id })
		}
	}
}

// settle applies changes until there are none left, and checks the final membership.
func (l *life) settle(t *rapid.T) {
	for steps := 0; l.step(t); steps++ {
		if steps == 10 {
			t.Fatalf("membership did not converge: %+v", l.group)
		}
	}
	for steps := 0; l.follow(t); steps++ {
		if steps == 20 {
			t.Fatalf("the vnode's membership did not converge: %+v", l.vnode)
		}
	}
	all, up := l.voters(l.group)
	if all != 1 && all != 3 && all != 5 {
		t.Fatalf("converged on %d voters, want 1, 3 or 5", all)
	}
	live, spare := 0, 0
	for _, n := range l.nodes {
		id, in := l.group.Find(n.Store)
		switch {
		case n.Lost && in:
			t.Fatalf("lost %v is a member", n.Store)
		case !n.Lost && !in && l.up[n.Store]:
			t.Fatalf("live store %v is not a member", n.Store)
		case l.up[n.Store] && !n.Draining && !l.group.Voter(id):
			spare++
		}
		if l.up[n.Store] && !n.Draining {
			live++
		}
	}
	if up < all && spare > 0 {
		t.Fatalf("%d of %d voters are up, and %d learners", up, all, spare)
	}
	if all < VoterCount(live) {
		t.Fatalf("%d nodes are up, but only %d are voters", live, all)
	}
}
