// Package plane is a process's part in the control plane of a simulated cluster: internal/consensus,
// with the catalog as its state machine, over the disk, the network and the clock of
// internal/sim/world.
package plane

import (
	"fmt"
	"math/rand/v2"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/consensus"
	"github.com/quirelog/quire/internal/control"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/sim/world"
)

// Rules are those that are not kept.
type Rules struct {
	Compare  bool // a command compares what its proposer has read
	Barrier  bool // a look at the catalog is linearizable
	Context  bool // a context of a read is used once
	ForkOnce bool // a group is forked once
	Child    bool // a look that finds a split goes on at the child
}

// Witness sees what all processes do, and stops the run when a promise is broken.
type Witness interface {
	// Leads is called before the member takes over who leads.
	Leads(*Member, *consensus.Role)
	Applies(*Member, catalog.Vnode, *consensus.Entry)
	// Looks is told of a look at a name when it begins, and looked when it is answered.
	Looks(*Member, catalog.Name) (looked func())
}

// Config says whose a member is.
type Config struct {
	Store   ident.StoreID
	Machine *world.Machine
	Disk    *Disk
	Broken  Rules
	Witness Witness
	Counts  *Counts
	// Entries is how many a log has before it is cut.
	Entries int
	// Peer is the member of another store, as its process has it now.
	Peer func(ident.StoreID) *Member
}

// Counts show that runs met what they are for.
type Counts struct{ Elections, Snapshots, Forks int }

// Member is this process's part in the control plane.
type Member struct {
	cfg  Config
	m    *world.Machine
	host *consensus.Host

	Catalog *Catalog
	groups  [catalog.MaxVnodes]group

	commands map[consensus.Token]*command
	reads    map[uint64]*barrier
	readID   uint64
	storing  bool // the log is being cut
}

// group is what a process is in the group of a vnode.
type group struct {
	self  consensus.PeerID // zero if it is no member
	role  consensus.Role
	began consensus.Meta // where it was forked
}

// New begins the part of a process with what is on its disk.
func New(cfg Config) *Member {
	c := &Member{cfg: cfg, m: cfg.Machine, Catalog: NewCatalog(), commands: map[consensus.Token]*command{}, reads: map[uint64]*barrier{}}
	w := c.m.World
	seed := w.Rand.Uint64()
	if cfg.Broken.Context {
		seed = 1 // the same contexts of reads in each life
	}
	host, err := consensus.New(consensus.Config{
		Store: cfg.Store, Random: rand.NewPCG(seed, 1), MaxChunkBytes: 8 << 10, MaxMessageBytes: 64 << 10, Parent: control.ParentGroup,
	})
	w.Must(err)
	c.host = host
	c.load()
	return c
}

// Store is whose member this is.
func (c *Member) Store() ident.StoreID { return c.cfg.Store }

func (c *Member) String() string { return fmt.Sprintf("n%d", c.m.Number) }

// Joined says that this process is in the root's group, as far as it knows.
func (c *Member) Joined() bool { return c.groups[catalog.Root].self != 0 }

// Leader is that of a vnode, as far as this process knows.
func (c *Member) Leader(v catalog.Vnode) ident.StoreID { return c.groups[v].role.Store }

// Leading says whether that is this process.
func (c *Member) Leading(v catalog.Vnode) bool { return c.groups[v].role.Leading }

// Membership is that of a vnode, as far as this process knows.
func (c *Member) Membership(v catalog.Vnode) (consensus.Membership, error) {
	return c.host.Members(control.GroupOf(v))
}

// Change proposes another membership, and says whether it may come about.
func (c *Member) Change(v catalog.Vnode, change consensus.Change) bool {
	return c.host.ChangeMembers(control.GroupOf(v), c.token(), change) == nil
}

// Prefer has another voter lead a vnode, if it can.
func (c *Member) Prefer(v catalog.Vnode, to ident.StoreID) { _ = c.host.Prefer(control.GroupOf(v), to) }

// token draws one.
func (c *Member) token() (t consensus.Token) {
	for i := range t {
		t[i] = byte(c.m.World.Rand.Uint32())
	}
	return t
}

// Tick counts the time.
func (c *Member) Tick() {
	c.host.Tick()
	for _, t := range c.waiting() {
		t.again()
	}
	for _, id := range c.host.Groups() {
		if entries, _, err := c.host.LogSize(id); err == nil && entries > c.cfg.Entries && c.m.World.Chance(20) {
			c.compact(control.VnodeOf(id))
		}
	}
}

// Busy says that there is something to do in Process.
func (c *Member) Busy() bool { return c.host.HasReady() }

// Process does what the host says.
func (c *Member) Process() {
	w := c.m.World
	for c.host.HasReady() {
		r := c.host.Ready()
		if r.Batch > 0 {
			c.persist(&r)
		}
		for _, m := range r.Messages {
			c.send(m)
		}
		for _, o := range r.Roles {
			v := control.VnodeOf(o.Group)
			if o.Leading && !c.Leading(v) {
				c.cfg.Counts.Elections++
				w.Logf("n%d: leads vnode %d in term %d", c.m.Number, v, o.Term)
			}
			c.cfg.Witness.Leads(c, &o)
			c.groups[v].role = o
		}
		for _, p := range r.Committed {
			for i := range p.Entries {
				c.apply(control.VnodeOf(p.Group), &p.Entries[i])
			}
		}
		for _, o := range r.Outcomes {
			if t := c.commands[o.Token]; t != nil && o.Result == consensus.Refused {
				t.refused()
			}
		}
		for _, a := range r.Reads {
			c.answer(a)
		}
		for _, x := range r.Strangers {
			c.stranger(x)
		}
		for _, id := range r.SnapshotsWanted {
			if v := control.VnodeOf(id); c.Catalog.Index(v) > 0 {
				c.cfg.Counts.Snapshots++
				w.Must(c.host.OfferSnapshot(id, c.Catalog.Index(v), c.Catalog.Encode(v)))
			}
		}
	}
}

func (c *Member) send(m consensus.Message) {
	w, to := c.m.World, m.To
	frame := consensus.EncodeMessage(m)
	c.m.Send(c.cfg.Peer(to).m, func() {
		m, err := consensus.DecodeMessage(frame)
		w.Must(err)
		w.Must(c.cfg.Peer(to).host.Step(m))
	})
}

func (c *Member) apply(v catalog.Vnode, e *consensus.Entry) {
	if e.Index <= c.Catalog.Index(v) {
		return // a snapshot has it
	}
	c.cfg.Witness.Applies(c, v, e)
	res, fresh, err := c.Catalog.Apply(v, e, c.cfg.Broken.Compare)
	c.m.World.Must(c.host.Applied(control.GroupOf(v), e.Index))
	if res.Child != nil {
		c.fork(res.Child, e.Index)
	}
	if t := c.commands[e.Token]; t != nil && fresh {
		t.finish(Outcome{res, err, true})
	}
	c.serve()
}

// fork begins the group of a vnode that an entry has split off.
func (c *Member) fork(child *catalog.State, entry uint64) {
	w, v := c.m.World, child.Vnode()
	if c.cfg.Broken.ForkOnce && c.groups[v].self != 0 {
		w.Must(c.host.Remove(control.GroupOf(v)))
		c.Catalog.Restore(child)
	}
	s, forked, err := c.host.Fork(control.GroupOf(v), entry)
	if w.Must(err); forked {
		w.Logf("n%d: forks vnode %d", c.m.Number, v)
		c.cfg.Counts.Forks++
		c.groups[v].self, c.groups[v].began = s.Self, s.Meta
		c.Catalog.applied[v] = applied{index: s.Meta.Index}
	}
}

// stranger becomes the member that the leader has added.
func (c *Member) stranger(x consensus.Stranger) {
	w, v := c.m.World, control.VnodeOf(x.Group)
	switch self := c.groups[v].self; {
	case self >= x.Self:
		return // it has become that since the message came
	case self != 0:
		w.Must(c.host.Remove(x.Group))
	}
	w.Logf("n%d: joins vnode %d as peer %d, by n%d", c.m.Number, v, x.Self, x.From[0]-1)
	c.groups[v].self = x.Self
	c.Catalog.applied[v].index = 0 // what it knows is seen until the leader's snapshot comes
	w.Must(c.host.Join(x.Group, x.Self))
}
