// Package eventloop provides low-overhead socket I/O for brokers and clients.
//
// With or without TLS, TCP connections are wrapped in a [Socket], which can write without blocking. On Linux, busy
// connections can be served by a shared epoll loop ([Loops]). [StallConn] detects a peer that has stopped reading.
package eventloop

import (
	"cmp"
	"iter"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/stage"
)

const (
	// loopSize is the maximum number of connections in one loop.
	loopSize = 128
	// spreadSize is the number of writing connections in every loop at which the next one starts a new loop. Fewer have
	// less work per commit than it takes to wake a thread.
	spreadSize = 8
	// maxGrace limits loop.grace.
	maxGrace = 250 * time.Microsecond
	// lingerBackoff is the number of commits that skip lingering (waiting for more requests to batch) after a
	// linger during which no request arrived.
	lingerBackoff = 4
	// idleStalls is how many watchdog intervals (Loops.Stall) pass between two sweeps that remove idle
	// connections from an event loop.
	idleStalls = 5
	// yieldInterval is how often a loop yields to the Go scheduler. It is below the runtime's 10 ms preemption
	// threshold.
	yieldInterval = 5 * time.Millisecond
)

// Loops is a pool of epoll event loops for busy connections. With one goroutine per connection, a small request
// spends much of its time on thread wakeups. A loop instead serves many connections on one goroutine. Each
// iteration has these steps:
//
//  1. Poll the sockets, and resume each connection that has input. A connection parses its
//     requests and registers its writes with Member.Commit.
//  2. Optionally linger, so that more connections can join the commit.
//  3. Call Commit once for all registered writes, so that they share one disk sync.
//  4. Resume the committed connections, which write their responses.
//
// A connection runs the same blocking-style code inside and outside a loop. Run wraps that code in a coroutine
// (iter.Pull), and a read that would block yields to the loop. The connection can therefore leave the loop at
// any point, and its own goroutine resumes the coroutine where it stopped. The loop handles only the fast path:
// a connection leaves when a read deadline is set, when its socket is full or closed, or when it goes idle.
//
// The cost is that one slow iteration delays every member. A watchdog timer bounds that delay by returning all
// members to their goroutines when an iteration exceeds Stall.
//
// Loops exist only on Linux. At most GOMAXPROCS/2 run at a time, and each exits when its last member leaves.
// Several loops run these steps in parallel, and share one call of Commit; see barrier.
type Loops struct {
	// Commit must call work, which runs the functions that members passed to Member.Commit in this iteration,
	// and may then wait for the disk. If it returns true, it is called again soon, possibly with no new work.
	// Some of those functions may run on other goroutines while work does, and calls of Commit may overlap.
	Commit func(work func()) (more bool)
	// ReadOnly is set for loops whose connections only read. Commit must then not wait for the disk, and the
	// connections are spread over as many loops as allowed.
	//
	// Such a loop has no sync to share, but still reads all sockets before it responds on any. If it alternated, a
	// client with many connections would fall asleep between responses, and waking it is the most expensive part of
	// sending one.
	ReadOnly bool
	// Linger is how long an event loop may delay a group commit so that more of its connections can add writes
	// to it.
	Linger time.Duration
	// Stall is the interval of the watchdog that detects a blocked event loop. A loop is treated as stalled
	// once one iteration has run for between one and two intervals. Default 20 ms.
	Stall time.Duration

	mu      sync.Mutex
	loops   []*loop
	barrier *barrier
}

// Run runs serve in an event loop and returns when serve returns. serve may read and write nc, but must
// otherwise block only through its Member, and should return soon after the Member has left the loop. If nc
// cannot join a loop, for example because all are full or it is not TCP, Run returns without calling serve.
func (ls *Loops) Run(nc net.Conn, serve func(*Member)) {
	s := underlyingSocket(nc)
	if s == nil {
		return
	}
	m := &Member{socket: s, released: make(chan struct{}), readable: true, parked: true, active: true}
	var stop func()
	m.resume, stop = iter.Pull(func(yield func(struct{}) bool) {
		ls.stage().EnterThread(m.loop.number)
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

// stage returns the profile label of the loops and their connections.
func (ls *Loops) stage() stage.Stage {
	if ls.ReadOnly {
		return stage.ReadLoop
	}
	return stage.WriteLoop
}

// join adds a connection to an event loop, starting one if necessary, and reports whether it succeeded.
// It chooses the least loaded loop, unless that has enough connections and another loop is allowed.
func (ls *Loops) join(m *Member, socket uintptr) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	full := ls.full()
	slices.SortFunc(ls.loops, func(a, b *loop) int { return a.count() - b.count() })
	for _, l := range ls.loops {
		if (full || !ls.ReadOnly && l.count() < spreadSize) && l.add(m, socket) {
			return true
		}
	}
	if ls.full() { // check the limit on loops again, because one may have exited
		return false
	}
	p, err := newPoller()
	if err != nil {
		return false
	}
	if ls.barrier == nil {
		ls.barrier = newBarrier()
	}
	l := &loop{
		poller: p, commit: ls.Commit, readOnly: ls.ReadOnly, lingerFor: ls.Linger, stall: cmp.Or(ls.Stall, 20*time.Millisecond),
		barrier: ls.barrier,
	}
	for slices.ContainsFunc(ls.loops, func(other *loop) bool { return other.number == l.number }) {
		l.number++
	}
	ls.loops = append(ls.loops, l)
	ls.barrier.loops.Add(1)
	joined := l.add(m, socket)
	go func() {
		ls.stage().EnterThread(l.number)
		l.run()
	}()
	return joined
}

// full drops the loops that have exited, and reports whether the pool is at its limit, which leaves half the
// processors for other work. The caller must hold ls.mu.
func (ls *Loops) full() bool {
	ls.loops = slices.DeleteFunc(ls.loops, func(l *loop) bool { return l.count() == 0 })
	return len(ls.loops) >= runtime.GOMAXPROCS(0)/2
}

// loop is a single event loop. It exits when its last connection leaves.
type loop struct {
	poller           *poller
	stall, lingerFor time.Duration
	commit           func(work func()) bool
	readOnly         bool
	// number distinguishes the running loops of a pool in profiles.
	number  int
	barrier *barrier
	// registered is set while the pool's commits wait for this loop.
	registered bool
	// grace is how long a registered loop lingers: the time that a single loop would have spent on the responses of the
	// others. Without it, the next commit would start before most clients have reacted, and they would wait for two syncs.
	grace time.Duration
	// committing lists the connections that have writes for the next group commit. Only the loop's goroutine
	// and the connection that it is currently running access it.
	committing []*Member
	// lingerSkips is the number of group commits that must pass before the loop again delays one to wait for
	// more requests.
	lingerSkips int
	spin        spin
	// lastYield is when the loop last yielded to the Go scheduler.
	lastYield time.Time

	mu      sync.Mutex
	members [loopSize]*Member
	size    int
	// due lists the connections that the loop will resume next. spare is a second slice that is swapped with
	// due, to avoid allocations.
	due, spare []*Member
	iterations int
	sleeping   bool
	// ended is set once the loop accepts no connections, stalled if the watchdog has caused that, and exited when run returns.
	ended, stalled, exited bool
}

// count returns the number of connections in the event loop.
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
	l.barrier.connections.Add(1)
	l.schedule(m)
	return true
}

// remove takes a connection out of the event loop and hands it back to its own goroutine. That happens
// immediately if the loop is not running the connection, and otherwise when the connection next yields. The
// caller must hold l.mu.
func (l *loop) remove(m *Member) {
	if m.removed {
		return
	}
	m.removed, l.members[m.slot] = true, nil
	l.poller.remove(m.fd)
	if m.parked {
		close(m.released)
	}
	l.barrier.connections.Add(-1)
	if l.size--; l.size == 0 {
		l.ended = true
		l.wake()
	}
}

// schedule queues m to be resumed, and wakes the loop. The caller must hold l.mu.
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
	defer l.exit()
	l.watchdog(-1, 1)
	work := l.work
	for more := false; l.poll(more || l.registered) || more; {
		l.yieldSometimes()
		l.resumeDue()
		if more || len(l.committing) > 0 || l.registered {
			l.setRegistered(!l.readOnly && l.barrier.inUse())
			l.linger()
		}
		if more || len(l.committing) > 0 {
			more = l.commitAndRespond(work)
		} else {
			l.setRegistered(false)
		}
	}
}

// commitAndRespond runs or joins a group commit, and resumes the connections that waited for it.
func (l *loop) commitAndRespond(work func()) (more bool) {
	if l.registered {
		more = l.barrier.share(l.commit, work)
		began := time.Now()
		defer func() { l.grace = min(time.Since(began)*time.Duration(l.barrier.loops.Load()-1), maxGrace) }()
	} else {
		more = l.commit(work)
	}
	l.release()
	l.resumeDue()
	return more
}

func (l *loop) setRegistered(registered bool) {
	switch {
	case registered && !l.registered:
		l.barrier.addRegistered(1)
	case l.registered && !registered:
		l.barrier.addRegistered(-1)
		l.grace = 0
	}
	l.registered = registered
}

func (l *loop) exit() {
	l.setRegistered(false)
	l.barrier.loops.Add(-1)
	l.poller.close()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.exited = true; l.stalled {
		l.barrier.addStalled(-1)
	}
}

// yieldSometimes yields to the Go scheduler once per yieldInterval. Otherwise the runtime would preempt the
// loop after 10 ms, and its sysmon thread would then wake every 20 µs for a while, which costs more than
// yielding.
func (l *loop) yieldSometimes() {
	if time.Since(l.lastYield) > yieldInterval {
		runtime.Gosched()
		l.lastYield = time.Now()
	}
}

// work runs the callbacks with which the loop's connections submit their writes to the current group commit. Unless
// the loop is read-only, it also picks up requests that arrive in the meantime, which then share the commit's sync.
func (l *loop) work() {
	for done := 0; done < len(l.committing); {
		for ; done < len(l.committing); done++ {
			l.runMember(l.committing[done], (*Member).doWork)
		}
		if !l.readOnly && !l.allCommitting() {
			l.poll(true)
			l.resumeDue()
		}
	}
}

// release schedules the connections that were waiting for a group commit to be resumed, now that it has
// finished.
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

// linger delays a group commit so that more connections can join it. It keeps serving the loop's connections
// until all have submitted writes and expect no more requests, or until the linger time has elapsed. It
// busy-polls because the wait is too short to sleep. If no connection joins, the next few commits are not
// delayed.
func (l *loop) linger() {
	limit := max(l.lingerFor, l.grace)
	if l.lingerSkips = max(l.lingerSkips-1, 0); l.lingerSkips > 0 || limit == 0 || l.allCommitting() {
		return
	}
	before := len(l.committing)
	for began := time.Now(); !l.allCommitting() && time.Since(began) < limit; l.resumeDue() {
		yieldProcessor()
		l.poll(true)
	}
	if len(l.committing) == before && !l.allCommitting() {
		l.lingerSkips = lingerBackoff
	}
}

func (l *loop) allCommitting() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.committing) >= l.size && !slices.ContainsFunc(l.committing, func(m *Member) bool { return m.expects })
}

// poll starts an iteration of the event loop. It schedules the connections whose sockets are readable, and
// removes those whose sockets are closed. It blocks only if the busy argument is false and there is no pending
// work. It returns false once the loop has ended.
func (l *loop) poll(busy bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	wait := !busy && !l.ended && len(l.due)+len(l.committing) == 0
	// Busy-poll only if the loop serves a single reading connection, or is configured to linger before commits.
	spins := wait && (l.readOnly && l.size == 1 || l.lingerFor > 0)
	l.sleeping = wait
	l.mu.Unlock()
	n := 0
	if !spins || !l.spin.until(func() bool { n = l.poller.poll(false); return n > 0 }) {
		n = l.poller.poll(wait)
	}
	l.mu.Lock()
	l.sleeping = false
	l.iterations++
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
		l.runMember(m, func(m *Member) { m.resume() })
	}
	clear(due)
}

// runMember calls f for a connection, unless the connection has been removed from the event loop. If it is
// removed during the call, its own goroutine takes over only after f returns.
func (l *loop) runMember(m *Member, f func(*Member)) {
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

// watchdog schedules the next check for a stalled event loop. The loop has stalled if, at that time, it is
// awake and its iteration count still has the given value. All connections are then handed back to their own
// goroutines, which ends the loop. Every idleStalls checks, it also removes the connections that have been idle
// since the previous such sweep.
func (l *loop) watchdog(seen, tick int) {
	time.AfterFunc(l.stall, func() {
		l.mu.Lock()
		if l.exited {
			l.mu.Unlock()
			return
		}
		turns, stalled, sweep := l.iterations, l.iterations == seen && !l.sleeping, tick%idleStalls == 0
		if stalled && !l.stalled {
			l.stalled = true
			l.barrier.addStalled(1)
		}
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
		for more := stalled && !l.readOnly; more; {
			// The loop has stalled, so finish its pending commits on this goroutine.
			more = l.commit(func() {})
		}
		l.watchdog(turns, tick+1)
	})
}
