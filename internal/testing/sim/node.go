package sim

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/testing/sim/plane"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// node is a simulated broker: a store and the process that runs on it.
type node struct {
	*world.Machine
	s     *sim
	name  string
	store ident.StoreID
	group *plane.Disk
	bad   bool // one of its replicas was damaged

	// The remaining fields are the in-memory state of the node's current process.
	leases         *quorum.Leases
	control        *plane.Member
	members        members
	drivers        map[ident.RangeID]*rangeDriver
	order          []*rangeDriver // in creation order, for deterministic iteration
	dirty          []*rangeDriver
	seen           *catalog.Topic // the topic's catalog entry as last applied to the local ranges
	routes         leader.Routes  // routing table built from that catalog entry
	waiting        *leader.Budget
	topics         int // topic count at the last checkTopics
	splitMergeJobs int // splits and merges in progress
	read           *logreader.State
}

func (s *sim) newNode(name string) *node {
	n := &node{s: s, name: name, store: ident.StoreID{0: byte(len(s.nodes) + 1), 15: 9}, group: &plane.Disk{}}
	n.Machine = s.NewMachine(n.start, n.process)
	n.Disk.SkipRecoverySync = s.rule == ruleOwnWork
	s.nodes = append(s.nodes, n)
	return n
}

func (s *sim) nodeOf(id ident.StoreID) *node { return s.nodes[int(id[0])-1] }

func (n *node) owner() catalog.Owner {
	var p ident.Incarnation
	binary.BigEndian.PutUint64(p[:], uint64(n.Life))
	p[15] = byte(n.Number)
	return catalog.Owner{Store: n.store, Process: p}
}

func (n *node) start() {
	s := n.s
	n.Begin()
	n.drivers, n.order, n.dirty, n.seen, n.splitMergeJobs = map[ident.RangeID]*rangeDriver{}, nil, nil, nil, 0
	n.routes, n.waiting = leader.Routes{}, leader.NewBudget(maxWaiting)
	n.members = members{heard: map[ident.StoreID]quorum.Instant{}}
	var err error
	n.leases, err = quorum.NewLeases(n.Clock(), s.leaseConfig(n.owner()))
	s.Must(err)
	if !s.Calm && !n.bad && s.Chance(5) && s.expendable(n) && n.Disk.Damage(s.oracle.isOpen) {
		n.bad = true
		s.counts.Damaged++
		s.Logf("n%d: a copy is damaged", n.Number)
	}
	s.Logf("n%d: starts, life %d", n.Number, n.Life)
	n.control = plane.New(plane.Config{
		Store: n.store, Machine: n.Machine, Disk: n.group, Witness: s.oracle, Counts: &s.counts.Control,
		Broken: plane.Rules{
			Compare: s.rule == ruleCompare, Barrier: s.rule == ruleBarrier, Context: s.rule == ruleContext,
			ForkOnce: s.rule == ruleForkOnce, Child: s.rule == ruleChild,
		},
		Entries: s.logEntries(),
		Peer:    func(id ident.StoreID) *plane.Member { return s.nodeOf(id).control },
	})
	n.Periodic(25*time.Millisecond, n.tick)
	n.Periodic(s.timing.raftTick, n.control.Tick)
	n.Periodic(s.timing.lease, n.renew)
	n.Periodic(100*time.Millisecond, n.maintain)
	if n.topics = 0; s.sharded() {
		n.Periodic(100*time.Millisecond, n.maintainVnodes)
	}
	n.Periodic(500*time.Millisecond, n.register)
	n.Periodic(300*time.Millisecond, n.deleteRetired)
	if s.cfg.Type != catalog.Log {
		n.Periodic(20*time.Millisecond, n.compact)
	}
	for _, o := range s.nodes {
		if o != n && o.Up {
			n.Send(o.Machine, func() {
				for _, p := range o.order {
					p.step().Connected(o.Clock(), n.store)
				}
			})
		}
	}
	n.Input(n.register)
}

// process handles the output of all state machines until there is none left.
func (n *node) process() {
	for rounds := 0; len(n.dirty) > 0 || n.control.Busy(); rounds++ {
		if rounds > 1000 {
			n.s.Fail("n%d never becomes idle", n.Number)
		}
		for len(n.dirty) > 0 {
			p := n.dirty[0]
			n.dirty = n.dirty[1:]
			p.dirty = false
			p.process()
		}
		n.control.Process()
		n.checkTopics()
		n.follow()
	}
}

// tick advances time for the ranges that are not idle.
func (n *node) tick() {
	for _, p := range n.order {
		early := p.core.BackedOff() && n.Clock() < p.tickedAt.Add(quorum.MaxRetryInterval)
		if !p.core.Quiescent() && !early {
			p.tickedAt = n.Clock()
			p.step().Tick(n.Clock())
		}
		if p.Busy() {
			p.lead().ExpireAppends(leader.AppendTimeout)
		}
		p.keepUp()
	}
}

// keepUp occasionally updates a follower's key index from the log.
func (p *rangeDriver) keepUp() {
	if p.n.s.cfg.Type == catalog.Log || !p.n.s.Chance(8) {
		return
	}
	cr := p.n.catalogRange(p.id)
	if cr == nil || cr.Open == nil || cr.Owner.Store == p.n.store || p.core.State() != quorum.Idle || p.Ended() != nil {
		return
	}
	if end, ok := p.core.Readable(cr.Open.ID); ok && p.follower.Behind(cr, end) {
		x := p.Recovery(p.n.topic(), segments{p.n}, nil)
		_ = p.follower.Follow(&x, end, nil) // retried on a later tick
	}
}

// maxWaiting is the maximum size in bytes of the appends waiting for a leader in one process.
const maxWaiting = 32 << 10

// topic returns the topic from the local catalog, or nil.
func (n *node) topic() *catalog.Topic {
	t, _ := n.control.Catalog.Topic(n.s.topic)
	return t
}

// catalogRange returns a range from the local catalog, or nil.
func (n *node) catalogRange(id ident.RangeID) *catalog.Range {
	if t := n.topic(); t != nil {
		if cr, ok := t.Range(id); ok {
			return cr
		}
	}
	return nil
}

func (n *node) String() string { return fmt.Sprintf("n%d", n.Number) }
