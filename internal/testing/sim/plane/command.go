package plane

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// command is a catalog command in flight. All its retries use the same token.
type command struct {
	c     *Member
	cmd   catalog.Command
	vnode catalog.Vnode
	token multiraft.Token
	data  []byte
	done  func(Outcome)
	until quorum.Instant
	tried quorum.Instant
}

// Outcome is the result of a proposed command. Known is false if the proposal timed out.
type Outcome struct {
	Result catalog.Result
	Err    error // the catalog's rejection, if any
	Known  bool
}

const (
	proposalTimeout = 3 * time.Second
	retryInterval   = 150 * time.Millisecond
)

// Propose sends cmd to the leader of its vnode, with retries. It calls done when the command is rejected up
// front, is applied locally, or times out.
func (c *Member) Propose(cmd catalog.Command, done func(Outcome)) {
	w := c.m.World
	data, err := catalog.MarshalCommand(cmd)
	w.Must(err)
	if err := c.Catalog.Admit(cmd); err != nil {
		done(Outcome{Err: err, Known: true})
		return
	}
	t := &command{c: c, cmd: cmd, vnode: c.Catalog.Route(cmd), data: data, done: done, until: c.m.Clock().Add(proposalTimeout)}
	if !w.Calm && w.Chance(6) {
		t.until = c.m.Clock().Add(w.Between(0, 200*time.Millisecond)) // time out early, so that the outcome is often unknown
	}
	t.token = c.token()
	c.commands[t.token] = t
	t.try()
}

// waiting returns the pending commands in a deterministic order.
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

func (t *command) retryOrExpire() {
	now := t.c.m.Clock()
	switch {
	case now >= t.until:
		t.finish(Outcome{})
	case now >= t.tried.Add(retryInterval):
		t.try()
	}
}

func (t *command) try() {
	c := t.c
	t.tried = c.m.Clock()
	id := controlplane.GroupOf(t.vnode)
	switch leader := c.Leader(t.vnode); {
	case c.Leading(t.vnode):
		_ = c.host.Propose(id, t.token, t.data) // retried by Tick
	case !leader.IsZero():
		c.m.SendOnce(c.cfg.Peer(leader).m, func() { _ = c.cfg.Peer(leader).host.Propose(id, t.token, t.data) })
	}
}

func (t *command) refused() { t.tried = 0 }

func (t *command) finish(o Outcome) {
	delete(t.c.commands, t.token)
	if o.Err != nil && t.c.Catalog.Route(t.cmd) != t.vnode {
		t.c.Propose(t.cmd, t.done) // its vnode has just been split
		return
	}
	t.done(o)
}

// barrier is a pending linearizable read, which waits for the local state machine to reach the read index.
type barrier struct {
	vnode catalog.Vnode
	index uint64 // the read index, or zero until it is known
	done  func(ok bool)
}

// Sync performs a linearizable read of the vnode that owns a topic name. If it passes true to the callback, the
// local catalog reflects every change to that name that was committed before the call.
func (c *Member) Sync(name catalog.Name, told func(ok bool)) {
	looked := c.cfg.Witness.BeginRead(c, name)
	v := c.Catalog.Of(name).Vnode()
	c.SyncVnode(v, func(ok bool) {
		if ok && v != c.Catalog.Of(name).Vnode() && !c.cfg.Broken.Child {
			c.Sync(name, told)
			return
		}
		if ok {
			looked()
		}
		told(ok)
	})
}

// SyncVnode is like Sync, but for a given vnode. It does not follow splits.
func (c *Member) SyncVnode(v catalog.Vnode, done func(ok bool)) {
	if c.cfg.Broken.Barrier {
		done(true)
		return
	}
	c.readID++
	if c.host.ReadIndex(controlplane.GroupOf(v), c.readID) != nil {
		c.m.InputAfter(30*time.Millisecond, func() { done(false) })
		return
	}
	c.reads[c.readID] = &barrier{vnode: v, done: done}
}

func (c *Member) answer(a multiraft.Read) {
	b := c.reads[a.ID]
	if b == nil {
		return // the read belonged to a peer that was removed
	}
	if a.Err != nil {
		delete(c.reads, a.ID)
		b.done(false)
		return
	}
	b.index = a.Index
	c.serve()
}

// serve completes the reads whose index has been applied.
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
