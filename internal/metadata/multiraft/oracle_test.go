package multiraft

import (
	"fmt"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
)

// oracle observes all nodes of a simulation and panics when two disagree.
type oracle struct {
	sim    *sim
	groups map[GroupID]*groupModel
}

// groupModel is the agreed history of a group. The first node to report a value sets it, and all others must
// match.
type groupModel struct {
	leaders map[uint64]ident.StoreID // by term
	entries map[uint64]Entry         // committed, by index
	sums    map[uint64]uint64        // state machine checksums, by index
	configs []configAt
	last    uint64
	floor   uint64 // highest index acknowledged or read; later reads must see it
}

func (o *oracle) found(id GroupID, m Membership) {
	o.groups[id] = &groupModel{
		leaders: map[uint64]ident.StoreID{}, entries: map[uint64]Entry{}, sums: map[uint64]uint64{1: 0},
		configs: []configAt{{1, m}}, last: 1,
	}
}

func (t *groupModel) members() Membership { return t.configs[len(t.configs)-1].membership }

func (o *oracle) fail(n *node, id GroupID, format string, args ...any) {
	panic(fmt.Sprintf("node %d, %s: %s", n.number, id, fmt.Sprintf(format, args...)))
}

func (o *oracle) role(n *node, r Role) {
	t := o.groups[r.Group]
	if r.Leader == 0 || r.Store.IsZero() {
		return
	}
	if was, ok := t.leaders[r.Term]; ok && was != r.Store {
		o.fail(n, r.Group, "two leaders of term %d: %s and %s", r.Term, was, r.Store)
	} else if !ok {
		o.sim.counts.Elections++
	}
	t.leaders[r.Term] = r.Store
}

func (o *oracle) committed(n *node, c Committed) {
	t := o.groups[c.Group]
	for _, e := range c.Entries {
		was, ok := t.entries[e.Index]
		switch {
		case !ok && e.Index != t.last+1:
			o.fail(n, c.Group, "entry %d is committed, but %d is not", e.Index, t.last+1)
		case ok && (was.Term != e.Term || was.Kind != e.Kind || was.Token != e.Token || !slices.Equal(was.Data, e.Data)):
			o.fail(n, c.Group, "entry %d is %v and %v", e.Index, was, e)
		}
		t.entries[e.Index] = e
		t.last = max(t.last, e.Index)
	}
}

func (o *oracle) outcome(n *node, out Outcome) {
	t := o.groups[out.Group]
	if o.sim.waiting[out.Token] != n {
		o.fail(n, out.Group, "an outcome that nobody waits for: %v", out)
	}
	delete(o.sim.waiting, out.Token)
	switch out.Result {
	case Decided:
		o.sim.counts.Decided++
		e, ok := t.entries[out.Index]
		if !ok || e.Kind == Noop || e.Kind == Command && e.Token != out.Token {
			o.fail(n, out.Group, "%v was decided, but the entry is %v", out, e)
		}
		t.floor = max(t.floor, out.Index)
	case Unknown:
		o.sim.counts.Unknown++
	}
}

func (o *oracle) applied(n *node, id GroupID, m *machine) {
	t := o.groups[id]
	if was, ok := t.sums[m.index]; ok && was != m.sum {
		o.fail(n, id, "the state at %d differs", m.index)
	}
	t.sums[m.index] = m.sum
}

func (o *oracle) installed(n *node, id GroupID, s *Snapshot, m *machine) {
	if m.index != s.Meta.Index {
		o.fail(n, id, "a snapshot of %d has the state of %d", s.Meta.Index, m.index)
	}
	if _, ok := o.groups[id].sums[m.index]; !ok {
		o.fail(n, id, "a snapshot of %d, where nobody has been", m.index)
	}
	o.applied(n, id, m)
	if m.index > 1 {
		o.sim.counts.Installs++
	}
}

// membersAt records the membership that starts at index, or checks it against the recorded one.
func (o *oracle) membersAt(n *node, id GroupID, index uint64) {
	t := o.groups[id]
	g := n.host.groups[id]
	if g == nil || g.history[len(g.history)-1].index != index {
		return // superseded by a snapshot
	}
	m := g.membership()
	for _, c := range t.configs {
		if c.index == index {
			if fmt.Sprint(c.membership) != fmt.Sprint(m) {
				o.fail(n, id, "the membership at %d is %v and %v", index, c.membership, m)
			}
			return
		}
	}
	o.sim.counts.Changes++
	t.configs = append(t.configs, configAt{index, m})
	slices.SortFunc(t.configs, func(a, b configAt) int { return int(a.index) - int(b.index) })
}

func (o *oracle) served(n *node, r simRead, m *machine) {
	t := o.groups[r.group]
	if m.index < r.floor {
		o.fail(n, r.group, "a read sees %d, but %d was acknowledged or read before it began", m.index, r.floor)
	}
	t.floor = max(t.floor, m.index)
	o.sim.counts.Reads++
}

// meta checks a host's Meta for an applied index against the model.
func (o *oracle) meta(n *node, id GroupID, m Meta) {
	t := o.groups[id]
	if e, ok := t.entries[m.Index]; m.Index > 1 && (!ok || e.Term != m.Term) {
		o.fail(n, id, "index %d is of term %d, not %d", m.Index, e.Term, m.Term)
	}
	var want Membership
	for _, c := range t.configs {
		if c.index <= m.Index {
			want = c.membership
		}
	}
	if m.Index > 0 && fmt.Sprint(want) != fmt.Sprint(m.Membership) {
		o.fail(n, id, "the membership at %d is %v, not %v", m.Index, want, m.Membership)
	}
}
