package plane

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/quorum"
)

// command is a command of the catalog on its way. All tries have one token.
type command struct {
	c     *Member
	cmd   catalog.Command
	vnode catalog.Vnode
	token consensus.Token
	data  []byte
	done  func(Outcome)
	until quorum.Instant
	tried quorum.Instant
}

// Outcome is what became of a command.
type Outcome struct {
	Result catalog.Result
	Err    error // of the catalog
	Known  bool
}

const (
	patience = 3 * time.Second
	tryAgain = 150 * time.Millisecond
)

// Propose has a command applied, whoever leads, and gives the answer that the catalog
// has here.
func (c *Member) Propose(cmd catalog.Command, done func(Outcome)) {
	w := c.m.World
	data, err := catalog.MarshalCommand(cmd)
	w.Must(err)
	if err := c.Catalog.Admit(cmd); err != nil {
		done(Outcome{Err: err, Known: true})
		return
	}
	t := &command{c: c, cmd: cmd, vnode: c.Catalog.Route(cmd), data: data, done: done, until: c.m.Clock().Add(patience)}
	if !w.Calm && w.Chance(6) {
		t.until = c.m.Clock().Add(w.Between(0, 200*time.Millisecond)) // its answer is not waited for
	}
	t.token = c.token()
	c.commands[t.token] = t
	t.try()
}

// waiting are the commands without an answer, in one order.
func (c *Member) waiting() []*command {
	if len(c.commands) == 0 {
		return nil
	}
	list := make([]*command, 0, len(c.commands))
	for _, t := range c.commands {
		list = append(list, t)
	}
	slices.SortFunc(list, func(a, b *command) int { return slices.Compare(a.token[:], b.token[:]) })
	return list
}

func (t *command) again() {
	now := t.c.m.Clock()
	switch {
	case now >= t.until:
		t.finish(Outcome{})
	case now >= t.tried.Add(tryAgain):
		t.try()
	}
}

func (t *command) try() {
	c := t.c
	t.tried = c.m.Clock()
	id := control.GroupOf(t.vnode)
	switch leader := c.Leader(t.vnode); {
	case c.Leading(t.vnode):
		_ = c.host.Propose(id, t.token, t.data) // it is tried again
	case !leader.IsZero():
		c.m.Carry(c.cfg.Peer(leader).m, func() { _ = c.cfg.Peer(leader).host.Propose(id, t.token, t.data) })
	}
}

func (t *command) refused() { t.tried = 0 }

func (t *command) finish(o Outcome) {
	delete(t.c.commands, t.token)
	if o.Err != nil && t.c.Catalog.Route(t.cmd) != t.vnode {
		t.c.Propose(t.cmd, t.done) // its vnode was split a moment before
		return
	}
	t.done(o)
}

// barrier waits until this process has seen all that was acknowledged before.
type barrier struct {
	vnode catalog.Vnode
	index uint64 // from which on it may be answered, or zero
	done  func(ok bool)
}

// Look reads linearizably: when told is called with true, what the catalog here has of a name is as new
// as the call.
func (c *Member) Look(name catalog.Name, told func(ok bool)) {
	looked := c.cfg.Witness.Looks(c, name)
	v := c.Catalog.Of(name).Vnode()
	c.LookAt(v, func(ok bool) {
		if ok && v != c.Catalog.Of(name).Vnode() && !c.cfg.Broken.Child {
			c.Look(name, told)
			return
		}
		if ok {
			looked()
		}
		told(ok)
	})
}

// LookAt is Look for one vnode.
func (c *Member) LookAt(v catalog.Vnode, done func(ok bool)) {
	if c.cfg.Broken.Barrier {
		done(true)
		return
	}
	c.readID++
	if c.host.ReadIndex(control.GroupOf(v), c.readID) != nil {
		c.m.Soon(30*time.Millisecond, func() { done(false) })
		return
	}
	c.reads[c.readID] = &barrier{vnode: v, done: done}
}

func (c *Member) answer(a consensus.Read) {
	b := c.reads[a.ID]
	if b == nil {
		return // it was of a peer that is no more
	}
	if a.Err != nil {
		delete(c.reads, a.ID)
		b.done(false)
		return
	}
	b.index = a.Index
	c.serve()
}

// serve answers the reads whose index is applied.
func (c *Member) serve() {
	if len(c.reads) == 0 {
		return
	}
	var ready []uint64
	for id, b := range c.reads {
		if b.index > 0 && c.Catalog.Index(b.vnode) >= b.index {
			ready = append(ready, id)
		}
	}
	slices.Sort(ready)
	for _, id := range ready {
		b := c.reads[id]
		delete(c.reads, id)
		b.done(true)
	}
}
