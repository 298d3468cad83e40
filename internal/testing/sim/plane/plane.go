// Package plane simulates the control plane. Each process runs internal/metadata/multiraft, with the catalog as its
// state machine, on the disk, network and clock of internal/testing/sim/world.
package plane

import (
	"fmt"
	"math/rand/v2"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// Rules selects the protocol rules to disable. Setting a field disables the rule described next to it.
type Rules struct {
	Compare  bool // commands are compare-and-set on the state that the proposer read
	Barrier  bool // catalog reads are linearizable
	Context  bool // a ReadIndex context is never reused
	ForkOnce bool // a Raft group is forked only once
	Child    bool // a read whose vnode has been split is retried on the new vnode
}

// Witness observes all members and stops the run when an invariant is violated.
type Witness interface {
	// Leads is called before a member records a change of role.
	Leads(*Member, *multiraft.Role)
	Applies(*Member, catalog.Vnode, *multiraft.Entry)
	// BeginRead is called when a linearizable read of a name starts. The returned function is called when the
	// read succeeds.
	BeginRead(*Member, catalog.Name) (looked func())
}

// Config configures a Member.
type Config struct {
	Store   ident.StoreID
	Machine *world.Machine
	Disk    *Disk
	Broken  Rules
	Witness Witness
	Counts  *Counts
	// Entries is the length above which a Raft log is compacted.
	Entries int
	// Peer returns the Member of another store's current process.
	Peer func(ident.StoreID) *Member
}

// Counts records how often each kind of event occurred, so that tests can check coverage.
type Counts struct{ Elections, Snapshots, Forks int }

// Member is one process's instance of the control plane.
type Member struct {
	cfg  Config
	m    *world.Machine
	host *multiraft.Host

	Catalog *Catalog
	groups  [catalog.MaxVnodes]group

	commands map[multiraft.Token]*command
	reads    map[uint64]*barrier
	readID   uint64
	storing  bool // a log compaction is in progress
}

// group is a process's state in one vnode's Raft group.
type group struct {
	self  multiraft.PeerID // zero if not a member
	role  multiraft.Role
	began multiraft.Meta // log position at which the group was forked
}

// New starts a Member from the state on its disk.
func New(cfg Config) *Member {
	c := &Member{cfg: cfg, m: cfg.Machine, Catalog: NewCatalog(), commands: map[multiraft.Token]*command{}, reads: map[uint64]*barrier{}}
	w := c.m.World
	seed := w.Rand.Uint64()
	if cfg.Broken.Context {
		seed = 1 // reuse the same ReadIndex contexts after each restart
	}
	host, err := multiraft.New(multiraft.Config{
		Store: cfg.Store, Random: rand.NewPCG(seed, 1), MaxChunkBytes: 8 << 10, MaxMessageBytes: 64 << 10, Parent: controlplane.ParentGroup,
	})
	w.Must(err)
	c.host = host
	c.load()
	return c
}

// Store returns the ID of the member's store.
func (c *Member) Store() ident.StoreID { return c.cfg.Store }

func (c *Member) String() string { return fmt.Sprintf("n%d", c.m.Number) }

// Joined reports whether this process believes that it is a member of the root group.
func (c *Member) Joined() bool { return c.groups[catalog.Root].self != 0 }

// Leader returns the last known leader of vnode v.
func (c *Member) Leader(v catalog.Vnode) ident.StoreID { return c.groups[v].role.Store }

// Leading reports whether this process leads vnode v.
func (c *Member) Leading(v catalog.Vnode) bool { return c.groups[v].role.Leading }

// Membership returns the local view of vnode v's membership.
func (c *Member) Membership(v catalog.Vnode) (multiraft.Membership, error) {
	return c.host.Members(controlplane.GroupOf(v))
}

// Change proposes a membership change and reports whether the proposal was accepted. It may still fail to
// commit.
func (c *Member) Change(v catalog.Vnode, change multiraft.Change) bool {
	return c.host.ChangeMembers(controlplane.GroupOf(v), c.token(), change) == nil
}

// Prefer tries to transfer leadership of vnode v to another voter.
func (c *Member) Prefer(v catalog.Vnode, to ident.StoreID) {
	_ = c.host.TransferIfCaughtUp(controlplane.GroupOf(v), to)
}

// token returns a random command token.
func (c *Member) token() (t multiraft.Token) {
	for i := range t {
		t[i] = byte(c.m.World.Rand.Uint32())
	}
	return t
}

// Tick advances the Raft clock, retries pending commands and occasionally compacts long logs.
func (c *Member) Tick() {
	c.host.Tick()
	for _, t := range c.waiting() {
		t.retryOrExpire()
	}
	for _, id := range c.host.Groups() {
		if entries, _, err := c.host.LogSize(id); err == nil && entries > c.cfg.Entries && c.m.World.Chance(20) {
			c.compact(controlplane.VnodeOf(id))
		}
	}
}

// Busy reports whether Process has work to do.
func (c *Member) Busy() bool { return c.host.HasReady() }

// Process handles the Raft host's output until there is none left.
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
			v := controlplane.VnodeOf(o.Group)
			if o.Leading && !c.Leading(v) {
				c.cfg.Counts.Elections++
				w.Logf("n%d: leads vnode %d in term %d", c.m.Number, v, o.Term)
			}
			c.cfg.Witness.Leads(c, &o)
			c.groups[v].role = o
		}
		for _, p := range r.Committed {
			for i := range p.Entries {
				c.apply(controlplane.VnodeOf(p.Group), &p.Entries[i])
			}
		}
		for _, o := range r.Outcomes {
			if t := c.commands[o.Token]; t != nil && o.Result == multiraft.Rejected {
				t.refused()
			}
		}
		for _, a := range r.Reads {
			c.answer(a)
		}
		for _, x := range r.UnknownPeers {
			c.joinGroup(x)
		}
		for _, id := range r.SnapshotsWanted {
			if v := controlplane.VnodeOf(id); c.Catalog.Index(v) > 0 {
				c.cfg.Counts.Snapshots++
				w.Must(c.host.OfferSnapshot(id, c.Catalog.Index(v), c.Catalog.Encode(v)))
			}
		}
	}
}

func (c *Member) send(m multiraft.Message) {
	w, to := c.m.World, m.To
	frame := multiraft.EncodeMessage(m)
	c.m.Send(c.cfg.Peer(to).m, func() {
		m, err := multiraft.DecodeMessage(frame)
		w.Must(err)
		w.Must(c.cfg.Peer(to).host.Step(m))
	})
}

func (c *Member) apply(v catalog.Vnode, e *multiraft.Entry) {
	if e.Index <= c.Catalog.Index(v) {
		return // already covered by a snapshot
	}
	c.cfg.Witness.Applies(c, v, e)
	res, fresh, err := c.Catalog.Apply(v, e, c.cfg.Broken.Compare)
	c.m.World.Must(c.host.Applied(controlplane.GroupOf(v), e.Index))
	if res.Child != nil {
		c.fork(res.Child, e.Index)
	}
	if t := c.commands[e.Token]; t != nil && fresh {
		t.finish(Outcome{res, err, true})
	}
	c.serve()
}

// fork starts the Raft group of a child vnode created by the split at the given entry.
func (c *Member) fork(child *catalog.State, entry uint64) {
	w, v := c.m.World, child.Vnode()
	if c.cfg.Broken.ForkOnce && c.groups[v].self != 0 {
		w.Must(c.host.Remove(controlplane.GroupOf(v)))
		c.Catalog.Restore(child)
	}
	s, forked, err := c.host.Fork(controlplane.GroupOf(v), entry)
	if w.Must(err); forked {
		w.Logf("n%d: forks vnode %d", c.m.Number, v)
		c.cfg.Counts.Forks++
		c.groups[v].self, c.groups[v].began = s.Self, s.Meta
		c.Catalog.applied[v] = applied{index: s.Meta.Index}
	}
}

// joinGroup joins a group whose leader has added this store as a new peer.
func (c *Member) joinGroup(x multiraft.UnknownPeer) {
	w, v := c.m.World, controlplane.VnodeOf(x.Group)
	switch self := c.groups[v].self; {
	case self >= x.Self:
		return // already joined since the message arrived
	case self != 0:
		w.Must(c.host.Remove(x.Group))
	}
	w.Logf("n%d: joins vnode %d as peer %d, by n%d", c.m.Number, v, x.Self, x.From[0]-1)
	c.groups[v].self = x.Self
	c.Catalog.applied[v].index = 0 // the old state stays readable until the leader's snapshot arrives
	w.Must(c.host.Join(x.Group, x.Self))
}
