package sim

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/testing/sim/plane"
	"github.com/quirelog/quire/internal/testing/sim/world"
)

// bootstrap starts a cluster and schedules its clients and faults. Some nodes bootstrap
// the control plane and the rest join later, so that the voter set grows from one to three to five.
func (s *sim) bootstrap() {
	s.oracle = newOracle(s)
	s.topic, s.name = ident.TopicID{1}, nameOf("t")
	s.timing = timing{20 * time.Millisecond, 80 * time.Millisecond, 30 * time.Millisecond, 300 * time.Millisecond, 700 * time.Millisecond}
	if s.Chance(3) {
		s.timing = timing{50 * time.Millisecond, 200 * time.Millisecond, 50 * time.Millisecond, 300 * time.Millisecond, time.Second}
	}
	s.oracle.rollBytes = uint64(4<<10 + s.Rand.IntN(24<<10))
	count := s.scenario.sizes[s.Rand.IntN(len(s.scenario.sizes))]
	for i := range count {
		s.newNode(nodeName(i))
	}
	founders := []int{1, 3, 5}[s.Rand.IntN(3)]
	for founders > count {
		founders -= 2
	}
	var voters []ident.StoreID
	for _, n := range s.nodes[:founders] {
		voters = append(voters, n.store)
	}
	for _, n := range s.nodes[:founders] {
		state, err := multiraft.BootstrapState(n.store, voters)
		s.Must(err)
		n.group.Bootstrap(state)
	}
	for _, n := range s.nodes {
		n.start()
	}
	for i := range 2 + s.Rand.IntN(3) {
		s.newWriter(i%3 == 1)
	}
	if s.cfg.Type != catalog.Log {
		for range 3 {
			s.newUser()
		}
	}
	for range 2 {
		r := s.newReader(nil)
		s.Every(20*time.Millisecond, 150*time.Millisecond, r.fetch)
	}
	s.Every(100*time.Millisecond, 300*time.Millisecond, s.create)
	s.Every(10*time.Millisecond, 50*time.Millisecond, s.readCurrent)
	pace := s.Between(150*time.Millisecond, s.scenario.maxFaultInterval)
	s.Every(pace/4, 2*pace, s.fault)
	s.Every(200*time.Millisecond, s.scenario.maxChangeInterval, s.change)
	s.plan()
	s.startTransactions()
	s.shard()
	if s.cfg.Type == catalog.Log { // retention would drop live values of caches and counters
		s.Every(100*time.Millisecond, 5*time.Second, s.retain)
	}
}

// create proposes the topic once enough nodes have registered.
func (s *sim) create() {
	if s.oracle.topic() != nil {
		return
	}
	n := s.randomMember()
	if n == nil || len(n.control.Catalog.Root().Nodes()) < min(3, len(s.nodes)) {
		return
	}
	n.Input(func() {
		settings := catalog.DefaultSettings()
		settings.MaxRanges = 6
		if len(s.nodes) == 5 && s.Chance(2) {
			settings.Replicas = 5
		}
		if s.zoned() {
			settings.Replicas, settings.SpreadMin = 3, 3
		}
		cmd := catalog.CreateTopic{
			ID: s.topic, Name: s.name,
			Type: s.cfg.Type, Settings: settings, Created: n.WallClock(), Owner: n.owner(),
		}
		cmd.Replicas = n.place(&catalog.Topic{Settings: settings}, 0, 0, n.store)
		n.control.Propose(cmd, func(plane.Outcome) {})
	})
}

// fault injects one random fault.
func (s *sim) fault() {
	if s.Calm {
		return
	}
	n := s.involvedNode()
	switch s.scenario.faults[s.Rand.IntN(len(s.scenario.faults))] {
	case faultContest:
		s.contestLeader()
	case faultPartition:
		s.Partition()
	case faultLinks:
		s.PartitionLinks()
	case faultIsolate:
		n.Isolate()
	case faultHeal:
		s.Heal()
	case faultCrash:
		n.Crash("")
	case faultPower:
		for _, n := range s.nodes {
			n.Crash("with all others")
		}
	case faultPause:
		n.Pause(s.Between(20*time.Millisecond, 4*time.Second))
	case faultDiskHang:
		n.Disk.Hang = s.Now.Add(s.Between(10*time.Millisecond, 2*time.Second))
	case faultDiskFull:
		n.Disk.Full = true
		s.After(s.Between(5*time.Millisecond, time.Second), func() { n.Disk.Full = false })
	case faultDiskError:
		n.Disk.Failing = n.Up
	case faultClockJump:
		n.Wall = ident.Timestamp(s.Rand.Int64N(3600e6)) - 1800e6
	case faultDiskLoss:
		n.loseDisk()
	case faultTakeover:
		if t := n.control.Catalog; n.Up && !n.Paused {
			if topic, ok := t.Topic(s.topic); ok {
				id := topic.Ranges[s.Rand.IntN(len(topic.Ranges))].ID
				n.Input(func() { n.acquireLeadership(id) }) // take over although the leader may be healthy
			}
		}
	}
}

// contestLeader partitions a range's leader from another replica and makes that replica take over. The old
// leader can find out only through lease expiry or a store that both can reach. Sometimes the other replicas
// restart just before, so that they forget the leases they granted.
func (s *sim) contestLeader() {
	t := s.oracle.topic()
	if t == nil {
		return
	}
	cr := t.Route(ident.Position(s.Rand.Uint64()))
	old := s.nodeOf(cr.Owner.Store)
	var others []*node
	for _, id := range cr.Open.Replicas {
		if !id.IsZero() && id != old.store && s.nodeOf(id).Up {
			others = append(others, s.nodeOf(id))
		}
	}
	if !old.Up || len(others) == 0 {
		return
	}
	rival := others[s.Rand.IntN(len(others))]
	s.old, s.oldUntil = old, s.Now.Add(2*time.Second)
	if old.Isolate(); s.Chance(2) {
		s.Heal()
		old.CutFrom(rival.Machine)
	}
	if s.Chance(3) {
		for _, o := range others {
			o.Crash("before a rivalry")
			s.After(s.Between(0, 20*time.Millisecond), func() {
				if !o.Up && !o.Lost {
					o.start()
				}
			})
		}
	}
	s.After(s.Between(20*time.Millisecond, 300*time.Millisecond), func() { rival.Input(func() { rival.acquireLeadership(cr.ID) }) })
}

// change splits, merges or rolls a random range, or makes its leader resign.
func (s *sim) change() {
	n := s.randomMember()
	if n == nil || s.Calm || n.Paused || n.topic() == nil {
		return
	}
	t := n.topic()
	var activeRanges []*catalog.Range
	for at := ident.Position(0); ; {
		cr := t.Route(at)
		activeRanges = append(activeRanges, cr)
		if at = cr.KeyRange.Last + 1; at == 0 {
			break
		}
	}
	i := s.Rand.IntN(len(activeRanges))
	cr := activeRanges[i]
	if o := s.nodeOf(cr.Owner.Store); o.Up && !o.Paused && !s.Chance(4) {
		n = o
	}
	n.Input(func() {
		switch r := s.Rand.IntN(8); {
		case r < 3 && len(activeRanges) < 6 && len(t.Ranges) < 60:
			at := keyspace.PositionOf([]byte(keyOf(s.Rand.IntN(keys))))
			if at > cr.KeyRange.First && at <= cr.KeyRange.Last {
				n.split(cr.ID, at)
			}
		case r < 6 && i > 0 && len(t.Ranges) < 60:
			n.merge(activeRanges[i-1].ID, cr.ID)
		default:
			switch p := n.driver(cr.ID); {
			case s.Chance(4):
				p.step().Resign(n.Clock())
			case p.core.State() == quorum.Serving:
				why := leader.Full
				if s.Chance(3) {
					why = leader.Renew
				}
				p.lead().RollSegment(why)
			}
		}
	})
}

// retain applies retention on a random node.
func (s *sim) retain() {
	if n := s.randomMember(); n != nil && !s.Calm && !n.Paused && n.topic() != nil {
		n.Input(func() { n.retain(n.topic()) })
	}
}

// retain trims the oldest segments of a random range.
func (n *node) retain(t *catalog.Topic) {
	cr := t.Ranges[n.s.Rand.IntN(len(t.Ranges))]
	if most := len(cr.Segments); most > 0 {
		n.trim(t, cr, 1+max(n.s.Rand.IntN(most), n.s.Rand.IntN(most)))
	}
}

// loseDisk permanently destroys the node's store, if that is safe, and restarts the node with a new one.
func (n *node) loseDisk() {
	s := n.s
	if n.Lost || len(s.nodes) == world.MaxMachines || !s.expendable(n) {
		return
	}
	s.counts.LostDisks++
	n.Crash("and loses its disk")
	s.lostAt = s.Now
	if s.rule == ruleIdentity {
		n.Replace()
		*n.group = plane.Disk{}
		return
	}
	n.Lost = true
	s.newNode(n.name).start()
}

// expendable reports whether the cluster can survive the loss of n's disk. The guarantees hold only while a
// majority of each segment's replicas and of the voters keep their disks.
func (s *sim) expendable(n *node) bool {
	if s.oracle.topic() == nil || s.lostAt > 0 && s.Now < s.lostAt.Add(20*time.Second) {
		return false
	}
	gone := func(id ident.StoreID) bool {
		return id.IsZero() || id == n.store || s.nodeOf(id).Lost || s.nodeOf(id).bad
	}
	for id, k := range s.oracle.segments {
		g := s.oracle.segment(id)
		if g == nil {
			continue
		}
		left, need := 0, len(k.open.Replicas)/2+1
		if s.cfg.Seed >= firstPlanned && g.End > g.Base {
			need = 1 // one complete replica is enough to repair a sealed segment
		}
		for _, id := range g.Replicas {
			if !gone(id) && (need > 1 || s.nodeOf(id).Disk.HasComplete(g)) {
				left++
			}
		}
		if left < need {
			return false
		}
	}
	return !slices.ContainsFunc(s.oracle.truth.Vnodes(), func(v *catalog.State) bool { return !s.vnodeHealthy(v.Vnode()) })
}

// vnodeHealthy reports whether vnode v can survive the loss of a store. It needs at least three voters, and all
// members must be up and agree on the membership.
func (s *sim) vnodeHealthy(v catalog.Vnode) bool {
	var first *multiraft.Membership
	for _, o := range s.nodes {
		if o.Lost {
			continue
		}
		m := multiraft.Membership{}
		if o.Up && o.control.Joined() {
			m, _ = o.control.Membership(v)
		}
		if first == nil {
			first = &m
		}
		if len(m.Members) == 0 || m.Joint() || m.Next != first.Next || len(m.State.Voters) != len(first.State.Voters) ||
			len(m.State.Voters) < 3 {
			return false
		}
		for _, r := range m.Members {
			if s.nodeOf(r.Store).Lost {
				return false
			}
		}
	}
	return first != nil
}
