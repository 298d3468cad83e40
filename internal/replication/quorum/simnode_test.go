package quorum

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// node is a simulated store and the process that drives it.
type node struct {
	sim    *sim
	number int
	store  ident.StoreID
	disk   *disk
	lost   bool // the disk is permanently lost
	bad    bool // one of its replicas is damaged

	// Process state, which is reset by a restart.
	up      bool
	life    int
	paused  bool
	backlog []func()
	ranges  map[ident.RangeID]*Range
	leases  *Leases
	offset  Instant
	rate    float64
	wall    ident.Timestamp
	cutOff  bool
	// pending holds the appends without a result, by token. redo holds returned appends, which are retried
	// first, and held those that arrived while the range was frozen.
	pending map[uint64]*request
	redo    []*request
	held    []*request
	readers map[uint64]ident.Offset
	readID  uint64
}

func (s *sim) newNode() *node {
	n := &node{sim: s, number: len(s.nodes), store: ident.StoreID{0: byte(len(s.nodes) + 1), 15: 9}}
	n.disk = newDisk(n)
	s.nodes = append(s.nodes, n)
	return n
}

func (n *node) owner() catalog.Owner {
	var p ident.Incarnation
	binary.BigEndian.PutUint64(p[:], uint64(n.life))
	p[15] = byte(n.number)
	return catalog.Owner{Store: n.store, Process: p}
}

// clock returns the process's local time, which has a random origin and drifts.
func (n *node) clock() Instant { return n.offset + Instant(float64(n.sim.now)*n.rate) }

func (n *node) start() {
	s := n.sim
	s.lives++
	n.up, n.life, n.paused, n.cutOff = true, s.lives, false, false
	n.rate = 1 + float64(s.rng.IntN(3)-1)*0.045
	if s.gentle {
		n.rate = 1 + float64(s.rng.IntN(2)*2-1)*0.045
	}
	n.offset = Instant(s.rng.Int64N(int64(time.Hour)))
	n.ranges, n.pending, n.readers = map[ident.RangeID]*Range{}, map[uint64]*request{}, map[uint64]ident.Offset{}
	n.redo, n.held, n.backlog = nil, nil, nil
	l, err := NewLeases(n.clock(), LeaseConfig{Self: n.owner()})
	s.must(err)
	n.leases = l
	if !s.calm && !n.bad && s.chance(4) && s.expendable(n) && n.disk.damage() {
		n.bad = true
		s.counts.Damaged++
		s.logf("n%d: a copy is damaged", n.number)
	}
	s.logf("n%d: starts, life %d", n.number, n.life)
	for _, r := range s.cat.topic().Ranges {
		n.rangeOf(r.ID)
	}
	n.again(25*time.Millisecond, n.tick)
	n.again(300*time.Millisecond, n.renew)
	n.again(300*time.Millisecond, n.watch)
	for _, o := range s.nodes {
		if o != n && o.up {
			s.send(n, o, "connected", func() {
				for _, id := range slices.Sorted(maps.Keys(o.ranges)) {
					o.ranges[id].Connected(o.clock(), n.store)
				}
			})
		}
	}
	n.process()
}

// again runs do periodically until the process exits.
func (n *node) again(every time.Duration, do func()) {
	n.later(n.sim.between(every*9/10, every*11/10), func() {
		n.input("", do)
		n.again(every, do)
	})
}

// later runs do after d, unless the process has exited by then.
func (n *node) later(d time.Duration, do func()) {
	life := n.life
	n.sim.after(d, func() {
		if n.up && n.life == life {
			do()
		}
	})
}

// input runs do in the process. It is queued if the process is paused, and dropped if it is down.
func (n *node) input(what string, do func()) {
	switch {
	case !n.up:
	case n.paused:
		if len(n.backlog) < 3000 {
			n.backlog = append(n.backlog, do)
		}
	default:
		do()
		n.process()
	}
}

// act calls do with the node's active range.
func (n *node) act(what string, do func(*Range)) {
	n.input(what, func() {
		if r := n.current(); r != nil {
			n.sim.logf("n%d: %s", n.number, what)
			do(r)
		}
	})
}

func (n *node) rangeOf(id ident.RangeID) *Range {
	if r := n.ranges[id]; r != nil {
		return r
	}
	r, err := New(n.clock(), Config{
		Range: id, Self: n.owner(), Leases: n.leases, Heartbeat: 20 * time.Millisecond, Retry: 80 * time.Millisecond,
		MaxUncommittedBytes: 8 << 10, MaxInflightBytes: 2 << 10, MaxRetainedBytes: 2 << 10, MaxMessageBytes: 600,
		MaxWriteBytes: 4 << 10,
	}, n.disk.of(id))
	n.sim.must(err)
	n.ranges[id] = r
	return r
}

// current returns this node's state machine for the active range, or nil.
func (n *node) current() *Range { return n.ranges[n.sim.cat.activeRange().ID] }

func (n *node) crash(why string) {
	if !n.up {
		return
	}
	n.sim.counts.Crashes++
	n.sim.logf("n%d: crashes %s", n.number, why)
	n.up = false
	n.disk.lose()
	n.sim.oracle.forgotten(n)
	if n.sim.chance(2) {
		n.sim.after(n.sim.between(time.Millisecond, n.sim.between(2*time.Millisecond, 150*time.Millisecond)), func() {
			if !n.up && !n.lost {
				n.start()
			}
		})
	}
}

func (n *node) pause(d time.Duration) {
	if !n.up || n.paused {
		return
	}
	n.sim.counts.Pauses++
	n.sim.logf("n%d: pauses for %v", n.number, d)
	n.paused = true
	n.later(d, n.resume)
}

func (n *node) resume() {
	if !n.up || !n.paused {
		return
	}
	n.sim.logf("n%d: resumes", n.number)
	n.paused = false
	backlog := n.backlog
	n.backlog = nil
	for _, do := range backlog {
		n.input("", do)
	}
}

// loseDisk destroys a store permanently and adds a replacement.
func (n *node) loseDisk() {
	s := n.sim
	if n.lost || len(s.nodes) > 11 || !s.expendable(n) {
		return
	}
	s.counts.LostDisks++
	n.crash("and loses its disk")
	n.lost = true
	s.newNode().start()
}

// expendable reports whether every segment keeps a majority of intact replicas without n. The guarantees hold
// only under that condition.
func (s *sim) expendable(n *node) bool {
	for slots := range s.cat.allSlots() {
		gone := 0
		for _, id := range slots {
			if id.IsZero() || id == n.store || s.nodeOf(id).lost || s.nodeOf(id).bad {
				gone++
			}
		}
		if gone > len(slots)-(len(slots)/2+1) {
			return false
		}
	}
	return true
}

func (s *sim) nodeOf(id ident.StoreID) *node { return s.nodes[int(id[0])-1] }

func (s *sim) must(err error) {
	if err != nil {
		panic(err)
	}
}

func (n *node) tick() {
	for _, id := range slices.Sorted(maps.Keys(n.ranges)) {
		n.ranges[id].Tick(n.clock())
	}
}

// renew requests leases from all other processes.
func (n *node) renew() {
	for _, to := range n.sim.nodes {
		if to == n || !to.up {
			continue
		}
		ask := n.leases.Renewal(n.clock(), to.store)
		n.sim.send(n, to, "renewal", func() {
			g, ok := to.leases.Grant(to.clock(), ask)
			if ok {
				to.later(to.sim.late(), func() {
					to.sim.send(to, n, "grant", func() { n.leases.Granted(n.clock(), g) })
				})
			}
		})
	}
}

// late returns a random extra delay for a lease grant.
func (s *sim) late() time.Duration {
	if s.calm || !s.chance(4) {
		return 0
	}
	return s.between(0, 290*time.Millisecond)
}

// watch passes the catalog's seals and deletions to the store.
func (n *node) watch() {
	s := n.sim
	if s.block[[2]int{-1, n.number}] {
		return
	}
	for _, cr := range s.cat.topic().Ranges {
		r := n.rangeOf(cr.ID)
		for _, c := range slices.Clone(r.replicas) {
			id := c.seg.ID
			if v := (View{Range: cr}); !s.cat.retired(id) {
				if seal, ok := v.sealed(id); ok {
					r.Observe(n.clock(), id, seal)
				}
				continue
			}
			r.Forget(id)
			delete(n.disk.segments, id)
		}
	}
}

// claim starts an election on the node, with a slightly stale view.
func (n *node) claim() {
	if !n.up {
		return
	}
	s := n.sim
	if s.block[[2]int{-1, n.number}] {
		return
	}
	v := s.cat.view(s.cat.activeRange().ID)
	n.later(s.between(0, 20*time.Millisecond), func() {
		n.input("claim", func() {
			r := n.rangeOf(v.Range.ID)
			if r.state == Idle && v.Range.Open != nil {
				s.counts.Claims++
				s.logf("n%d: claims %v after epoch %d, %v", n.number, v.Range.ID, v.Range.Epoch, v.Range.Open.ID)
				s.must(r.AcquireLeadership(n.clock(), v))
			}
		})
	})
}

// process handles the Ready values of all ranges until there is no more work.
func (n *node) process() {
	for again := true; again && n.up; {
		again = false
		for _, id := range slices.Sorted(maps.Keys(n.ranges)) {
			r := n.ranges[id]
			ready := r.Ready()
			if !ready.Empty() {
				again = true
				n.do(r, id, &ready)
			}
			n.sim.oracle.checkNode(n, r)
		}
		again = n.flush() || again
	}
}

func (n *node) do(r *Range, id ident.RangeID, ready *Ready) {
	s := n.sim
	if ready.Changed {
		s.logf("n%d: %v is %v, epoch %d, why %d", n.number, id, ready.State, r.epoch, ready.Reason)
		n.cutOff = false
	}
	if ready.Changed && ready.State == Ended && ready.Reason == Deposed {
		for _, q := range n.held { // other leaders have appended since
			s.oracle.refused(q)
		}
		n.held = nil
	}
	for _, w := range ready.Writes {
		s.oracle.offered(n, &w)
		n.disk.submit(id, w)
	}
	for _, m := range ready.Messages {
		s.checkMessage(n, &m)
		s.send(n, s.nodeOf(m.To), "message", func() {
			to := s.nodeOf(m.To)
			s.logf("n%d: gets %s", to.number, describe(&m))
			copied := m
			to.rangeOf(m.Range).Step(to.clock(), &copied)
		})
	}
	for _, l := range ready.Loads {
		n.disk.load(id, l)
	}
	for _, res := range ready.Results {
		n.result(r, res)
	}
	for _, rd := range ready.Reads {
		floor, ok := n.readers[rd.ID]
		if delete(n.readers, rd.ID); ok && rd.OK {
			s.counts.QuorumReads++
			s.oracle.current(n, r, rd.Commit, floor)
		} else {
			s.counts.FailedReads++
		}
	}
	if p := ready.Proposal; p.Serial != 0 {
		n.propose(id, p)
	}
	if ready.ReadCatalog {
		n.look(id)
	}
	if ready.Challenged && r.state == Serving {
		s.must(r.Regrant(n.clock()))
	}
	if ready.QuorumLost {
		if n.cutOff = true; s.chance(2) || s.calm {
			r.Resign(n.clock())
		}
	}
	s.counts.Incomplete += len(ready.Incomplete)
}

func describe(m *Message) string {
	d := fmt.Sprintf("%v epoch %d %v from n%d seq %d", m.Kind, m.Epoch, m.Segment.ID, m.From[0]-1, m.Seq)
	switch m.Kind {
	case Append:
		d += fmt.Sprintf(" at %d, %d batches, commit %d", m.At, len(m.Batches), m.Commit)
	case Appended, Fenced:
		d += fmt.Sprintf(" %v tail %d next %d promise %d", m.Rejection, m.Tail.End, m.Next, m.Promise)
	case Seal:
		d += fmt.Sprintf(" end %d", m.Seal.End)
	}
	return d
}

// checkMessage checks the batches of an outgoing message, and sometimes crashes the sender.
func (s *sim) checkMessage(n *node, m *Message) {
	for _, b := range m.Batches {
		s.oracle.offeredBatch(n, m.Segment.ID, b)
	}
	// Crash just after a promise, to check that the promise was durable.
	if m.Kind == Fenced && m.Rejection == OK && !s.calm && (s.chance(12) || s.now < s.client.until && s.chance(3)) {
		n.later(s.between(0, 3*time.Millisecond), func() { n.crash("after a promise") })
	}
}

// propose sends a command to the catalog and returns the outcome. Either may be lost.
func (n *node) propose(id ident.RangeID, p Proposal) {
	s := n.sim
	owner := n.owner()
	s.logf("n%d: proposes %v of %v: epoch %d version %d end %d", n.number, p.Kind, p.Open, p.Epoch, p.Version, p.Seal.End)
	outcome := func(o Outcome) {
		n.input("outcome", func() {
			if o.Status == Unknown {
				s.counts.UnknownOutcomes++
			}
			n.ranges[id].Outcome(n.clock(), o)
		})
	}
	answered := false
	arrive := func() {
		if s.block[[2]int{n.number, -1}] {
			return
		}
		ok := s.cat.apply(owner, id, p)
		v := s.cat.view(id)
		if s.block[[2]int{-1, n.number}] || !s.calm && s.chance(8) {
			return
		}
		n.later(s.between(time.Millisecond, 8*time.Millisecond), func() {
			if answered {
				return
			}
			answered = true
			verdict := ProposalRejected
			if ok {
				verdict = ProposalApplied
			}
			outcome(Outcome{p.Serial, verdict, v})
		})
	}
	if s.calm || !s.chance(8) {
		s.after(s.between(time.Millisecond, 10*time.Millisecond), arrive)
	}
	if !s.calm && s.chance(5) {
		s.after(s.between(0, 2*time.Second), arrive) // delayed or duplicated
	}
	n.later(60*time.Millisecond, func() {
		if !answered {
			answered = true
			outcome(Outcome{Serial: p.Serial})
		}
	})
}

// look reads the catalog, if it is reachable.
func (n *node) look(id ident.RangeID) {
	s := n.sim
	n.later(s.between(time.Millisecond, 8*time.Millisecond), func() {
		if s.block[[2]int{n.number, -1}] || s.block[[2]int{-1, n.number}] {
			return
		}
		v := s.cat.view(id)
		n.later(s.between(time.Millisecond, 8*time.Millisecond), func() {
			n.input("looked", func() { n.ranges[id].OnCatalogRead(n.clock(), v) })
		})
	})
}
