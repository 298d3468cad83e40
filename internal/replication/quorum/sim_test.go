package quorum

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// sim is a single-threaded simulation of one range, and its descendants after splits, on several stores. One
// seed determines the whole run.
type sim struct {
	rng    *rand.Rand
	now    Instant // global time, which nodes cannot read
	queue  events
	number uint64

	nodes   []*node
	block   map[[2]int]bool // from, to
	calm    bool
	gentle  bool // mostly rival candidates, and few other faults
	cat     *simCatalog
	client  client
	oracle  oracle
	lives   int
	counts  counts
	trace   []string
	tracing bool
}

// counts records how often each scenario occurred, to show that the runs cover them all.
type counts struct {
	Committed, Returned, Dropped, Lost, Refused int
	Claims, Takes, Rolls, Ends                  int
	UnknownOutcomes, LeaseReads                 int
	QuorumReads, FailedReads                    int
	Crashes, LostDisks, Damaged                 int
	NoRoom, Failures, Pauses                    int
	Sealed, Incomplete, Rivals, Stale           int
}

// simEvent is an action scheduled for a simulated time.
type simEvent struct {
	at     Instant
	number uint64
	do     func()
}

type events []simEvent

func (e events) Len() int { return len(e) }
func (e events) Less(i, j int) bool {
	return e[i].at < e[j].at || e[i].at == e[j].at && e[i].number < e[j].number
}
func (e events) Swap(i, j int) { e[i], e[j] = e[j], e[i] }
func (e *events) Push(x any)   { *e = append(*e, x.(simEvent)) }
func (e *events) Pop() any {
	last := len(*e) - 1
	x := (*e)[last]
	*e = (*e)[:last]
	return x
}

// after schedules do to run after d.
func (s *sim) after(d time.Duration, do func()) {
	s.number++
	heap.Push(&s.queue, simEvent{s.now.Add(d), s.number, do})
}

// every runs do repeatedly, at random intervals between least and most.
func (s *sim) every(least, most time.Duration, do func()) {
	s.after(s.between(least, most), func() {
		do()
		s.every(least, most, do)
	})
}

func (s *sim) between(least, most time.Duration) time.Duration {
	return least + time.Duration(s.rng.Int64N(int64(most-least)+1))
}

// chance returns true with probability 1/n.
func (s *sim) chance(n int) bool { return s.rng.IntN(n) == 0 }

func (s *sim) logf(format string, args ...any) {
	if s.tracing {
		if len(s.trace) > 20000 {
			s.trace = slices.Delete(s.trace, 0, 10000)
		}
		s.trace = append(s.trace, fmt.Sprintf("%9.3fms  ", float64(s.now)/1e6)+fmt.Sprintf(format, args...))
	}
}

func newSim(seed uint64) *sim {
	s := &sim{rng: rand.New(rand.NewPCG(seed, 22)), block: map[[2]int]bool{}}
	s.oracle = newOracle(s)
	s.gentle = s.chance(3)
	slots := 3
	if s.chance(3) {
		slots = 5
	}
	for range slots + s.rng.IntN(3) {
		s.newNode()
	}
	s.cat = newSimCatalog(s, slots)
	for _, n := range s.nodes {
		n.start()
	}
	s.client = client{sim: s}
	s.every(time.Millisecond, 8*time.Millisecond, s.client.append)
	s.every(5*time.Millisecond, 30*time.Millisecond, s.client.read)
	s.every(100*time.Millisecond, 400*time.Millisecond, s.reconcile)
	pace := s.between(60*time.Millisecond, 600*time.Millisecond)
	s.every(pace/4, 2*pace, s.fault)
	s.every(30*time.Millisecond, time.Second, s.act)
	return s
}

// run processes events up to the given time.
func (s *sim) run(until Instant) {
	for len(s.queue) > 0 && s.queue[0].at <= until {
		e := heap.Pop(&s.queue).(simEvent)
		s.now = e.at
		e.do()
	}
	s.now = until
}

// send delivers a message over a network that delays, drops and duplicates messages.
func (s *sim) send(from, to *node, what string, deliver func()) {
	copies := 1
	if !s.calm {
		switch s.rng.IntN(40) {
		case 0:
			copies = 0
		case 1:
			copies = 2
		}
	}
	for range copies {
		d := s.between(200*time.Microsecond, 3*time.Millisecond)
		if !s.calm && !s.gentle && s.chance(60) {
			d = s.between(0, 1500*time.Millisecond)
		}
		s.after(d, func() {
			if !s.block[[2]int{from.number, to.number}] {
				to.input(what, deliver)
			}
		})
	}
}

// fault injects or heals one random fault.
func (s *sim) fault() {
	if s.calm || s.now < s.client.until && !s.chance(8) {
		return
	}
	if s.gentle && !s.chance(4) {
		clear(s.block)
		s.rivalry()
		return
	}
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if p := s.primary(); p != nil && s.chance(3) {
		n = p
	}
	switch s.rng.IntN(22) {
	case 0, 1:
		s.partition()
	case 2, 3, 4:
		clear(s.block)
	case 5, 6:
		n.crash("")
	case 7, 8, 9, 10:
		if !n.up && !n.lost {
			n.start()
		}
	case 11, 12:
		n.pause(s.between(20*time.Millisecond, 2500*time.Millisecond))
	case 21:
		if s.chance(2) {
			n.loseDisk()
		}
	case 18:
		s.rivalry()
	case 14, 19, 20:
		n.disk.hang(s.between(10*time.Millisecond, 1500*time.Millisecond))
	case 15:
		n.disk.full = !n.disk.full
	case 16:
		n.disk.full = false
	case 17:
		n.disk.failing = true
	case 13:
		n.wall += ident.Timestamp(s.rng.Int64N(7200e6)) - 3600e6
	default:
		n.claim()
	}
}

// act makes a node, usually the leader, roll, split, resign or cancel a split.
func (s *sim) act() {
	if s.now < s.client.until {
		return
	}
	n := s.primary()
	if n == nil || s.calm || s.chance(6) {
		n = s.nodes[s.rng.IntN(len(s.nodes))]
	}
	switch s.rng.IntN(8) {
	default:
		n.act("roll", func(r *Range) { _ = r.Roll(n.clock()) })
	case 0, 1:
		if len(s.cat.topic().Ranges) < 40 {
			n.act("end", func(r *Range) { _ = r.End(n.clock()) })
		}
	case 2:
		if s.chance(2) {
			n.act("regrant", func(r *Range) { _ = r.Regrant(n.clock()) })
			s.after(s.between(0, 10*time.Millisecond), n.claim)
		}
		n.act("resign", func(r *Range) { r.Resign(n.clock()) })
	case 3:
		n.act("cancel", func(r *Range) { r.Cancel(n.clock()) })
	}
}

// rivalry makes a node campaign against a healthy, idle leader that it cannot reach. Only the leases can then
// stop the old leader from serving reads.
func (s *sim) rivalry() {
	p := s.primary()
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	if p == nil || n == p || n.lost {
		return
	}
	clear(s.block)
	s.block[[2]int{n.number, p.number}], s.block[[2]int{p.number, n.number}] = true, true
	s.block[[2]int{-1, p.number}], s.block[[2]int{p.number, -1}] = true, true
	s.client.rival, s.client.old, s.client.until = n, p, s.now.Add(s.between(time.Second, 2*time.Second))
	s.client.zombie = s.chance(2)
	if s.chance(3) {
		for _, o := range s.nodes {
			if o != p && !o.lost {
				o.crash("before a rivalry")
				s.after(s.between(0, 20*time.Millisecond), func() {
					if !o.up {
						o.start()
					}
				})
			}
		}
	}
	s.counts.Rivals++
	s.logf("n%d: is a rival of n%d", n.number, p.number)
	s.after(s.between(100*time.Millisecond, 300*time.Millisecond), n.claim)
}

// partition blocks some links between nodes, in one or both directions. Node -1 is the catalog.
func (s *sim) partition() {
	clear(s.block)
	if s.chance(2) {
		s.cut()
		return
	}
	both := s.chance(2)
	side := map[int]bool{-1: s.chance(2)}
	for _, n := range s.nodes {
		side[n.number] = s.chance(2)
	}
	for a := -1; a < len(s.nodes); a++ {
		for b := -1; b < len(s.nodes); b++ {
			if side[a] != side[b] && (both || side[a]) {
				s.block[[2]int{a, b}] = true
			}
		}
	}
	s.logf("partition %v both=%v", side, both)
}

// cut blocks random links, so that two nodes may both reach a third but not each other.
func (s *sim) cut() {
	one := s.chance(3)
	for a := -1; a < len(s.nodes); a++ {
		for b := -1; b < a; b++ {
			if s.chance(3) {
				s.block[[2]int{a, b}] = true
				s.block[[2]int{b, a}] = !one
			}
		}
	}
	s.logf("cut %v", s.block)
}

// isolated reports whether a node lacks two-way connectivity to a majority.
func (s *sim) isolated(n *node) bool {
	far := 0
	for _, o := range s.nodes {
		if o != n && (!o.up || s.block[[2]int{n.number, o.number}] || s.block[[2]int{o.number, n.number}]) {
			far++
		}
	}
	return far*2 >= len(s.nodes)
}

// primary returns the node that serves under the newest grant, or nil.
func (s *sim) primary() *node {
	for _, n := range s.nodes {
		if r := n.current(); n.up && r != nil && r.state == Serving && s.cat.activeRange().Owner == n.owner() {
			return n
		}
	}
	return nil
}

// reconcile starts an election on a random node if the range has no working leader.
func (s *sim) reconcile() {
	p := s.primary()
	if s.now < s.client.until && !s.calm {
		return
	}
	if p != nil && !p.paused && !(s.calm && p.cutOff) && !s.isolated(p) {
		return
	}
	up := slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !n.up || n == p })
	if len(up) > 0 {
		up[s.rng.IntN(len(up))].claim()
	}
}

// settle ends all faults, waits for a new append to commit and be read, and checks the final log.
func (s *sim) settle() error {
	s.calm, s.client.rival = true, nil
	clear(s.block)
	for _, n := range s.nodes {
		n.disk.full, n.disk.failing, n.disk.hangUntil = false, false, 0
		n.resume()
		if !n.up && !n.lost {
			n.start()
		}
	}
	s.oracle.goal = s.client.id
	const bound = 20 * time.Second
	for end := s.now.Add(bound); s.now < end; {
		s.run(s.now.Add(250 * time.Millisecond))
		for _, n := range s.nodes {
			if !n.up && !n.lost {
				n.start()
			}
		}
		if s.oracle.fresh && s.oracle.read {
			return s.oracle.history()
		}
	}
	return fmt.Errorf("no progress within %v after the faults: %s", bound, s.describe())
}

func (s *sim) describe() string {
	var b strings.Builder
	l := s.cat.activeRange()
	fmt.Fprintf(&b, "committed %v, read %v; %v epoch %d version %d open %v on %v", s.oracle.fresh, s.oracle.read,
		l.ID, l.Epoch, l.Version, l.Open.ID, s.cat.slots(l.Open.ID))
	for _, n := range s.nodes {
		fmt.Fprintf(&b, "; n%d up=%v lost=%v", n.number, n.up, n.lost)
		if r := n.current(); n.up && r != nil {
			fmt.Fprintf(&b, " %v epoch %d promise %d", r.state, r.epoch, r.promise)
			if r.active != nil {
				fmt.Fprintf(&b, " tail %d commit %d", r.active.tail.End, r.active.commit.End)
			}
		}
	}
	return b.String()
}
