package transport

import (
	"cmp"
	"iter"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// loopSize is how many connections a loop serves.
	loopSize = 128
	// hurriedCommits is for how many commits a loop does not linger after that was in vain.
	hurriedCommits = 4
	// idleStalls is for how many times Stall a connection stays that sends nothing.
	idleStalls = 5
	// yieldEvery is less than the time after which Go preempts.
	yieldEvery = 5 * time.Millisecond
)

// Loops are event loops for busy connections. In each turn a loop reads all its sockets that have something, commits
// once and answers all, without waking another thread.
//
// A connection runs the same code in a loop as outside, as a coroutine. So it can leave at any point, and its own goroutine
// goes on from there. It does whenever anything is unusual: a deadline, a full or closed socket, a turn that takes long.
type Loops struct {
	// Commit calls work, which is what the connections of a turn gave to Member.Commit, and may then wait for the disk.
	// If it has more to do it is called again soon, maybe without work. Loops without one are for reads: their connections
	// share nothing, and are spread over as many loops as there may be.
	Commit func(work func()) (more bool)
	// Linger is how long a commit may wait for the connections that have nothing for it yet.
	Linger time.Duration
	// Stall is how long a turn may take, at least; at most it is twice that. Default 20 ms.
	Stall time.Duration

	mu    sync.Mutex
	loops []*loop
}

// Run calls serve in a loop and returns when that has. serve reads and writes nc, waits for nothing else but by its Member,
// and returns soon after that has left. Without room in a loop, or for a connection that is not TCP, it is not called.
func (ls *Loops) Run(nc net.Conn, serve func(*Member)) {
	s := socketBelow(nc)
	if s == nil {
		return
	}
	m := &Member{socket: s, released: make(chan struct{}), readable: true, parked: true, active: true}
	var stop func()
	m.resume, stop = iter.Pull(func(yield func(struct{}) bool) {
		m.yield = yield
		serve(m)
		m.Leave()
	})
	defer stop()
	if !s.detach(m, ls.join) {
		return
	}
	<-m.released
	m.left = true
	s.attach()
	m.resume()
	s.reader = nil
}

// join gives the socket of m to the first loop with room, or a reader's to the emptiest. Half the processors are left to all else.
func (ls *Loops) join(m *Member, socket uintptr) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.reads() {
		slices.SortFunc(ls.loops, func(a, b *loop) int { return a.count() - b.count() })
	}
	if (!ls.reads() || ls.full()) && slices.ContainsFunc(ls.loops, func(l *loop) bool { return l.add(m, socket) }) {
		return true
	}
	if ls.full() { // a loop may have ended meanwhile
		return false
	}
	p, err := newPoller()
	if err != nil {
		return false
	}
	l := &loop{poller: p, commit: ls.Commit, lingerFor: ls.Linger, stall: cmp.Or(ls.Stall, 20*time.Millisecond)}
	ls.loops = append(ls.loops, l)
	joined := l.add(m, socket)
	go l.run()
	return joined
}

func (ls *Loops) reads() bool { return ls.Commit == nil }

// full forgets the loops that have ended, and says whether there may be no more. The caller has the lock.
func (ls *Loops) full() bool {
	ls.loops = slices.DeleteFunc(ls.loops, func(l *loop) bool { return l.count() == 0 })
	return len(ls.loops) >= runtime.GOMAXPROCS(0)/2
}

// loop ends with its last member.
type loop struct {
	poller           *poller
	stall, lingerFor time.Duration
	commit           func(work func()) bool
	// done: run has returned.
	done atomic.Bool
	// committing have work for this turn. Only the loop and the member that it runs touch that.
	committing []*Member
	// hurried is how many more commits do not linger.
	hurried int
	spin    spin
	// yielded is when the loop has passed through Go's scheduler last.
	yielded time.Time

	mu      sync.Mutex
	members [loopSize]*Member
	size    int
	// due are to be resumed; spare is memory for the next ones.
	due, spare []*Member
	turns      int
	sleeping   bool
	ended      bool
}

func (l *loop) reads() bool { return l.commit == nil }

// count is that of its members.
func (l *loop) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.size
}

func (l *loop) add(m *Member, socket uintptr) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended || l.size == loopSize {
		return false
	}
	slot := slices.Index(l.members[:], nil)
	fd, err := l.poller.add(socket, slot)
	if err != nil {
		l.ended = l.size == 0
		return false
	}
	m.loop, m.slot, m.fd = l, slot, fd
	l.members[slot] = m
	l.size++
	l.schedule(m)
	return true
}

// remove gives a member back to its goroutine, as soon as the loop does not run it. The caller has the lock.
func (l *loop) remove(m *Member) {
	if m.removed {
		return
	}
	m.removed, l.members[m.slot] = true, nil
	l.poller.remove(m.fd)
	if m.parked {
		close(m.released)
	}
	if l.size--; l.size == 0 {
		l.ended = true
		l.wake()
	}
}

// schedule has a member resumed. The caller has the lock.
func (l *loop) schedule(m *Member) {
	if !m.due && !m.removed {
		m.due, m.active = true, true
		l.due = append(l.due, m)
		l.wake()
	}
}

func (l *loop) wake() {
	if l.sleeping {
		l.sleeping = false
		l.poller.wake()
	}
}

func (l *loop) run() {
	defer l.done.Store(true)
	defer l.poller.close()
	l.watch(-1, 1)
	work := l.work
	for more := false; l.poll(more) || more; {
		l.yieldSometimes()
		l.resumeDue()
		if more || len(l.committing) > 0 {
			l.linger()
			more = l.commit(work)
			l.release()
			l.resumeDue()
		}
	}
}

// yieldSometimes passes through Go's scheduler. The runtime preempts a goroutine that has not for 10 ms, and its monitor thread
// then wakes every 20 µs for a while, which costs more than this.
func (l *loop) yieldSometimes() {
	if time.Since(l.yielded) > yieldEvery {
		runtime.Gosched()
		l.yielded = time.Now()
	}
}

// work does that of the members, and of those whose requests come meanwhile: they share the commit, and nobody has waited for them.
func (l *loop) work() {
	for done := 0; done < len(l.committing); {
		for ; done < len(l.committing); done++ {
			l.with(l.committing[done], (*Member).doWork)
		}
		if !l.allCommit() {
			l.poll(true)
			l.resumeDue()
		}
	}
}

// release lets the members of a commit go on.
func (l *loop) release() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, m := range l.committing {
		m.commits = false
		l.schedule(m)
	}
	clear(l.committing)
	l.committing = l.committing[:0]
}

// linger serves the members until all have work and expect no more. It polls: no sleep is that short. If nobody comes, the
// next commits do not wait.
func (l *loop) linger() {
	if l.hurried = max(l.hurried-1, 0); l.hurried > 0 || l.lingerFor == 0 || l.allCommit() {
		return
	}
	before := len(l.committing)
	for began := time.Now(); !l.allCommit() && time.Since(began) < l.lingerFor; l.resumeDue() {
		yieldProcessor()
		l.poll(true)
	}
	if len(l.committing) == before && !l.allCommit() {
		l.hurried = hurriedCommits
	}
}

func (l *loop) allCommit() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.committing) >= l.size && !slices.ContainsFunc(l.committing, func(m *Member) bool { return m.expects })
}

// poll begins a turn: it waits until there is something to do. It is false when the loop has ended.
func (l *loop) poll(busy bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := !busy && !l.ended && len(l.due)+len(l.committing) == 0
	spins := wait && (l.reads() && l.size == 1 || l.lingerFor > 0) // for a lone reader, and for workers
	l.sleeping = wait
	l.mu.Unlock()
	n := 0
	if !spins || !l.spin.until(func() bool { n = l.poller.poll(false); return n > 0 }) {
		n = l.poller.poll(wait)
	}
	l.mu.Lock()
	l.sleeping = false
	l.turns++
	for i := range n {
		switch slot, ended := l.poller.event(i); {
		case slot < 0 || l.members[slot] == nil:
		case ended:
			l.remove(l.members[slot])
		default:
			l.members[slot].readable = true
			l.schedule(l.members[slot])
		}
	}
	return !l.ended
}

func (l *loop) resumeDue() {
	l.mu.Lock()
	due := l.due
	l.due, l.spare = l.spare, due[:0]
	for _, m := range due {
		m.due = false
	}
	l.mu.Unlock()
	for _, m := range due {
		l.with(m, func(m *Member) { m.resume() })
	}
	clear(due)
}

// with calls f unless the member was removed. Its goroutine does not get it back meanwhile.
func (l *loop) with(m *Member, f func(*Member)) {
	l.mu.Lock()
	if m.removed {
		l.mu.Unlock()
		return
	}
	m.parked = false
	l.mu.Unlock()
	f(m)
	l.mu.Lock()
	if m.parked = true; m.removed {
		close(m.released)
	}
	l.mu.Unlock()
}

// watch ends a loop that is still in the turn that was seen, and now and then removes idle members.
func (l *loop) watch(seen, tick int) {
	time.AfterFunc(l.stall, func() {
		if l.done.Load() {
			return
		}
		l.mu.Lock()
		turns, stalled, sweep := l.turns, l.turns == seen && !l.sleeping, tick%idleStalls == 0
		for _, m := range l.members {
			switch {
			case m == nil:
			case stalled || sweep && !m.active:
				l.remove(m)
			case sweep:
				m.active = false
			}
		}
		l.mu.Unlock()
		for more := stalled && !l.reads(); more; {
			more = l.commit(func() {}) // what others have handed in must not wait for this loop
		}
		l.watch(turns, tick+1)
	})
}
