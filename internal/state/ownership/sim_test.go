package ownership

import (
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

// TestFencingUnderFaults runs competing owners of one state through takeovers, handovers and moves, while leadership changes,
// brokers crash, and writes are lost or applied late. It checks that:
//
//   - the latest stored state has every acknowledged change, and its term never decreases;
//   - an owner that serves with the lease is the last writer of the state;
//   - the leases of a handover survive failed takeovers, and at most one owner serves with them;
//   - each waiter is completed exactly once.
func TestFencingUnderFaults(t *testing.T) {
	seen := map[string]int{}
	for seed := range testscale.Pick[uint64](100, 1000) {
		for _, event := range simulate(t, seed) {
			seen[strings.Fields(event)[0]]++
		}
	}
	for _, event := range []string{"acked", "leased", "deposed", "late", "inherited", "moved", "canceled", "crashed", "abandoned"} {
		if seen[event] == 0 {
			t.Errorf("no run had the event %q", event)
		}
	}
}

func TestSimulationReplaysFromSeed(t *testing.T) {
	if first := simulate(t, 1); !slices.Equal(first, simulate(t, 1)) || slices.Equal(first, simulate(t, 2)) {
		t.Error("the events of a run must depend on the seed, and on nothing else")
	}
}

const simBrokers, simStores = 3, 3

// sim is a cluster with one group or queue. Its state is a list of words: "c" and a number for each change, and a last "h"
// and a number if it has been handed over.
type sim struct {
	t      *testing.T
	seed   uint64
	rng    *rand.Rand
	events []string
	// ids is the last number used for a version, an epoch, a change, a handover or an owner.
	ids uint64

	// stores holds the state's key in each store. Store 0 is the directory.
	stores [simStores]struct {
		value   []byte
		version string
		leader  int
		epoch   ident.Epoch
	}
	owners [simBrokers]*simOwner
	all    []*simOwner
	// tasks are the coroutines that can run. Each pauses before and after it accesses a store.
	tasks []*task
	// yield pauses the running task.
	yield func(struct{}) bool

	acked []string
	term  uint64
	// heirs holds the handovers with whose leases an owner has served.
	heirs map[string]bool
}

type task struct {
	resume func() (struct{}, bool)
	stop   func()
}

// waiter is a caller of Save.
type waiter struct {
	done bool
	err  error
}

type simOwner struct {
	Owner[*waiter]
	id      uint64
	broker  int
	store   int
	state   []string
	waiters []*waiter
	leased  bool
}

func simulate(t *testing.T, seed uint64) (events []string) {
	s := &sim{t: t, seed: seed, rng: rand.New(rand.NewPCG(seed, 0)), heirs: map[string]bool{}}
	defer func() {
		for _, task := range s.tasks {
			task.stop()
		}
	}()
	for store := range s.stores {
		s.elect(store)
	}
	for range 1500 {
		s.act()
		s.check()
	}
	for len(s.tasks) > 0 {
		s.step()
		s.check()
	}
	for _, o := range s.all {
		if slices.ContainsFunc(o.waiters, func(w *waiter) bool { return !w.done }) || o.Saving() {
			s.failf("owner %d has not completed a waiter", o.id)
		}
	}
	return s.events
}

func (s *sim) act() {
	broker, store := s.rng.IntN(simBrokers), s.rng.IntN(simStores)
	o := s.owners[broker]
	switch n := s.rng.IntN(200); {
	case n < 160 && len(s.tasks) > 0:
		s.step()
	case n == 160 || n == 161:
		s.elect(store)
	case o == nil || o.Phase() == Closed:
		o = &simOwner{id: s.newID(), broker: broker}
		s.owners[broker], s.all = o, append(s.all, o)
		s.spawn(func() { s.open(o) })
	case n == 162:
		s.logf("crashed %d", o.id)
		s.close(o)
	case n > 194:
		s.spawn(func() { s.handOver(o, store) })
	default:
		s.spawn(func() { s.request(o) })
	}
}

func (s *sim) newID() uint64 {
	s.ids++
	return s.ids
}

func (s *sim) logf(format string, args ...any) {
	s.events = append(s.events, fmt.Sprintf(format, args...))
}

func (s *sim) failf(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("seed %d: %s, after:\n%s", s.seed, fmt.Sprintf(format, args...), strings.Join(s.events[max(len(s.events)-30, 0):], "\n"))
}

func (s *sim) elect(store int) {
	s.stores[store].leader, s.stores[store].epoch = s.rng.IntN(simBrokers), ident.Epoch(s.newID())
}

func (s *sim) epoch(o *simOwner) ident.Epoch {
	if store := &s.stores[o.store]; store.leader == o.broker {
		return store.epoch
	}
	return 0
}

// stopped unwinds a task that is still paused when a run fails.
type stopped struct{}

func (s *sim) spawn(f func()) {
	resume, stop := iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if r := recover(); r != nil && r != (stopped{}) {
				panic(r)
			}
		}()
		s.yield = yield
		f()
	})
	s.tasks = append(s.tasks, &task{resume, stop})
}

// pause lets other tasks run.
func (s *sim) pause() {
	yield := s.yield
	if !yield(struct{}{}) {
		panic(stopped{})
	}
	s.yield = yield
}

func (s *sim) step() {
	i := s.rng.IntN(len(s.tasks))
	if _, more := s.tasks[i].resume(); !more {
		s.tasks = slices.Delete(s.tasks, i, i+1)
	}
}

func (s *sim) peek(store int) Stored {
	if s.stores[store].version == "" {
		return Stored{}
	}
	v, err := ParseValue(s.stores[store].value)
	if err != nil {
		s.failf("store %d: %v", store, err)
	}
	return Stored{Value: v, Version: s.stores[store].version}
}

func (s *sim) read(store int) Stored {
	s.pause()
	defer s.pause()
	return s.peek(store)
}

// put is a compare-and-set. Some fail with an unknown outcome, and are then applied much later or never.
func (s *sim) put(store int, v *Value, version string) (r Result) {
	value := v.Append(nil)
	apply := func() bool {
		if s.stores[store].version != version {
			return false
		}
		s.stores[store].value, s.stores[store].version = value, fmt.Sprint(s.newID())
		return true
	}
	s.pause()
	switch n := s.rng.IntN(30); {
	case n < 2:
		s.spawn(func() {
			for range s.rng.IntN(40) {
				s.pause()
			}
			if n == 0 && apply() {
				s.logf("late write to store %d", store)
			}
		})
		r.Err = status.New(status.Unknown, "the connection broke")
	case apply():
		r.Version = s.stores[store].version
	default:
		s.logf("deposed in store %d", store)
		r.Err, r.Deposed = status.New(status.ConditionFailed, "the key has changed"), true
	}
	s.pause()
	return r
}

func (s *sim) complete(waiters []*waiter, err error) {
	for _, w := range waiters {
		if w.done {
			s.failf("a waiter is completed twice")
		}
		w.done, w.err = true, err
	}
}

func (s *sim) close(o *simOwner) {
	_, abandoned := o.Close(ErrNotOwner)
	s.complete(abandoned, ErrNotOwner)
}

// save writes the owner's state, and reports whether that has succeeded.
func (s *sim) save(o *simOwner) bool {
	w := &waiter{}
	start, err := o.Save(w)
	if err != nil {
		return false
	}
	if o.waiters = append(o.waiters, w); start {
		s.spawn(func() { s.writeAll(o) })
	}
	for pauses := 0; !w.done; pauses++ {
		if s.pause(); pauses > 10_000 {
			s.failf("owner %d does not complete a waiter", o.id)
		}
	}
	return w.err == nil
}

func (s *sim) writeAll(o *simOwner) {
	for more := true; more; {
		w, ok := o.BeginWrite()
		if !ok {
			return
		}
		if !w.Inherited {
			w.Value.State = []byte(strings.Join(o.state, " "))
		}
		if w.Last {
			w.Value.State = fmt.Append(w.Value.State, " h", s.newID())
		}
		epoch := s.epoch(o)
		r := s.put(o.store, &w.Value, w.IfVersion)
		r.Epoch = epoch
		c := o.EndWrite(&w, r)
		if c.Durable && (r.Err != nil || w.Inherited) {
			s.failf("owner %d reports a state as durable that it has not stored", o.id)
		}
		if len(c.Abandoned) > 0 {
			s.logf("abandoned %d", len(c.Abandoned))
		}
		s.complete(c.Waiters, c.Err)
		s.complete(c.Abandoned, o.Err())
		more = c.More
	}
}

// locate reads the state's location, after it has completed an interrupted move.
func (s *sim) locate() Location {
	for {
		l := Location{Entry: s.read(0)}
		if l.Entry.Role == Pointer {
			l.Hosted = s.read(l.Entry.Store)
		}
		next, moving := l.NextEntry()
		if moving {
			s.put(0, &next, l.Entry.Version)
		} else if !l.Deleting() { // nothing is deleted, so the two reads were inconsistent
			return l
		}
	}
}

func (s *sim) open(o *simOwner) {
	l := s.locate()
	o.store, o.state = l.Entry.Store, strings.Fields(string(l.State()))
	if o.Load(&l, o.store, s.epoch(o)) != nil {
		s.close(o)
		return
	}
	var inherited []byte
	var handover string
	if n := len(o.state); n == 0 {
		o.state = []string{"c0"}
	} else if o.state[n-1][0] == 'h' {
		inherited, handover, o.state = l.State(), o.state[n-1], o.state[:n-1]
	}
	o.TakeOver(o.id<<32, inherited)
	if !s.save(o) || !s.confirmArrival(l.Entry) {
		s.close(o)
		return
	}
	if v := s.peek(o.store); v.Serial>>32 == o.id && !strings.HasSuffix(string(v.State), handover) {
		s.failf("the first write of owner %d has ended the leases of %s", o.id, handover)
	}
	if o.Inherit() && !s.save(o) {
		return
	}
	if o.Serve(); handover != "" && o.Phase() == Serving {
		if s.heirs[handover] {
			s.failf("two owners continue the leases of %s", handover)
		}
		s.heirs[handover] = true
		s.logf("inherited %s", handover)
	}
}

// confirmArrival removes the state from the pointer, and reports whether that still names the same move.
func (s *sim) confirmArrival(entry Stored) bool {
	for placement := entry.Placement; entry.Placement == placement; entry = s.read(0) {
		pointer := entry.Value
		if pointer.State = nil; entry.Role != Pointer || len(entry.State) == 0 || s.put(0, &pointer, entry.Version).Err == nil {
			return true
		}
	}
	return false
}

func (s *sim) request(o *simOwner) {
	if !o.BeginRequest() {
		return
	}
	defer o.EndRequest()
	change := fmt.Sprint("c", s.newID())
	if o.state = append(o.state, change); s.save(o) {
		s.acked = append(s.acked, change)
		s.logf("acked %s by %d", change, o.id)
	}
}

// handOver releases the state, and moves it if the store is not the owner's.
func (s *sim) handOver(o *simOwner, store int) {
	if !o.HandOver() {
		return
	}
	for range 4 {
		s.pause()
	}
	if !o.Drained() {
		s.logf("canceled %d", o.id)
		o.CancelHandOver()
		return
	}
	o.MoveTo(store, ident.Timestamp(s.rng.IntN(100)), s.newID()) // the clocks disagree
	if s.save(o) && store != o.store {
		s.logf("moved from %d to %d", o.store, store)
	}
	if o.Phase() != Closed {
		s.failf("owner %d is open after its last write", o.id)
	}
}

func (s *sim) check() {
	l := Location{Entry: s.peek(0)}
	if l.Entry.Role == Pointer {
		l.Hosted = s.peek(l.Entry.Store)
	}
	current, state := l.Current(), string(l.State())+" "
	for _, change := range s.acked {
		if !strings.Contains(state, change+" ") {
			s.failf("the acknowledged change %s is lost", change)
		}
	}
	if current.Term < s.term {
		s.failf("the term has decreased from %d to %d", s.term, current.Term)
	}
	s.term = current.Term
	for _, o := range s.owners {
		if o == nil || o.Phase() != Serving || !o.HasLease(s.epoch(o)) {
			continue
		}
		if current.Serial>>32 != o.id || current.Role != Resident && current.Store != o.store {
			s.failf("owner %d serves with the lease, but owner %d has written the state", o.id, current.Serial>>32)
		}
		if !o.leased {
			o.leased = true
			s.logf("leased %d", o.id)
		}
	}
}
