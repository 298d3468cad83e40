package sim

import (
	"bytes"
	"slices"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// logEntry is an entry of a vnode's Raft log.
type logEntry struct {
	term uint64
	data []byte
}

// term identifies one term of one Raft group.
type term struct {
	group  multiraft.GroupID
	number uint64
}

// Leads implements plane.Witness. It checks that each term has at most one leader.
func (o *oracle) Leads(m *plane.Member, r *multiraft.Role) {
	if !r.Leading {
		return
	}
	if was, ok := o.leaders[term{r.Group, r.Term}]; ok && was != m.Store() {
		o.s.Fail("C: term %d is led by n%d and %v", r.Term, was[0]-1, m)
	}
	o.leaders[term{r.Group, r.Term}] = m.Store()
}

// Applies implements plane.Witness. It checks that all members apply the same entry at each index. The first
// time an entry is applied anywhere, the oracle applies it to its own catalog and checks the resulting change.
func (o *oracle) Applies(m *plane.Member, v catalog.Vnode, e *multiraft.Entry) {
	const first = 2 // index 1 bootstraps the group
	i := int(e.Index) - first
	if i < len(o.logs[v]) {
		if l := &o.logs[v][i]; l.term != e.Term || !bytes.Equal(l.data, e.Data) {
			o.s.Fail("C: %v applied an entry %d that differs from other members'", m, e.Index)
		}
		return
	}
	if i > len(o.logs[v]) {
		o.s.Fail("C: %v applied entry %d before any member applied %d", m, e.Index, len(o.logs[v])+first)
	}
	o.logs[v] = append(o.logs[v], logEntry{e.Term, bytes.Clone(e.Data)})
	before := o.topic()
	res, fresh, err := o.truth.Apply(v, e, o.s.rule == ruleCompare)
	if !fresh {
		return
	}
	if err != nil {
		o.s.Logf("catalog: entry %d is refused: %v", e.Index, err)
		return
	}
	if now := o.topic(); now != before && !res.Repeated {
		o.changed(before, now)
	}
}

// BeginRead implements plane.Witness. The returned function checks that a linearizable read observes every
// entry that any member applied before the read started.
func (o *oracle) BeginRead(m *plane.Member, name catalog.Name) (looked func()) {
	v := o.truth.Of(name).Vnode()
	floor := len(o.logs[v])
	return func() {
		switch seen, at := m.Catalog.Of(name).Vnode(), int(m.Catalog.Index(v))-1; {
		case seen < v:
			o.s.Fail("I21: %v read vnode %d, but the name had already moved to vnode %d", m, seen, v)
		case seen == v && at < floor:
			o.s.Fail("C2: %v read the catalog at %d commands, but %d were already applied", m, at, floor)
		}
	}
}

// checkCatalogsAgree verifies that members at the latest index have the same catalog as the oracle.
func (o *oracle) checkCatalogsAgree() {
	for _, state := range o.truth.Vnodes() {
		o.s.Must(state.Check())
		v := state.Vnode()
		want := o.truth.Encode(v)
		for _, n := range o.s.nodes {
			if m := n.control.Catalog; n.Up && m.Index(v) == o.truth.Index(v) && !slices.Equal(m.Encode(v), want) {
				o.s.Fail("C: n%d: vnode %d diverges at index %d", n.Number, v, m.Index(v))
			}
		}
	}
}
