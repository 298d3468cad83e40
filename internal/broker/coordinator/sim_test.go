package coordinator_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

const (
	// seedVariable is the environment variable that selects a single seed. countVariable overrides the number
	// of seeds, and firstVariable the first one.
	seedVariable  = "QUIRE_READERS_SEED"
	firstVariable = "QUIRE_READERS_FIRST"
	countVariable = "QUIRE_READERS_SEEDS"
	simBrokers    = 3
	// faultDuration is how long a run injects faults, and settleTimeout how long it may then take to settle all
	// records. Both are simulated time.
	faultDuration = 40 * time.Second
	settleTimeout = 10 * time.Minute
)

// The invariants of groups and queues hold while brokers crash or are deposed without noticing, write responses
// are lost, ranges are split and merged, and retention removes records.
func TestReaderInvariantsHoldUnderFaults(t *testing.T) { underFaults(t, false) }

// At feature level 4 the rules also hold when writes of dead letters and delayed records are applied long after
// later writes of the same keys, and when a redrive is retried outside the topic's duplicate window.
func TestQueueInvariantsHoldWithLateWrites(t *testing.T) {
	first, last := seeds(t)
	if os.Getenv(seedVariable)+os.Getenv(countVariable) == "" {
		last = first + (last-first)/3
	}
	late := 0
	for seed := first; seed <= last && !t.Failed(); seed++ {
		w := run(t, seed, seed%2 == 0, os.Getenv(seedVariable) != "", (*world).withLateWrites)
		late += w.counts["late writes"]
		for _, broken := range w.broken[:min(len(w.broken), 3)] {
			t.Errorf("seed %d: %s\n\tagain: %s=%d go test ./internal/broker/coordinator -run %s\n%s",
				seed, broken, seedVariable, seed, t.Name(), strings.Join(w.trace, "\n"))
		}
	}
	if late == 0 && last > first {
		t.Error("no write was late")
	}
}

// withLateWrites raises the cluster to level 4, and enables the faults that only this level tolerates.
func (w *world) withLateWrites() {
	w.lateWrites.Store(true)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.topic.window = 5 * time.Second
}

// The same invariants hold under the same faults while queues are sharded and their parts move.
func TestShardedQueueInvariantsHoldUnderFaults(t *testing.T) {
	underFaults(t, true, "plain cut", "ordered cut", "parts moved", "deleted when cut")
}

// underFaults runs all seeds, and checks that the standard events and those named in more occurred.
func underFaults(t *testing.T, cuts bool, more ...string) {
	first, last := seeds(t)
	sum := map[string]int{}
	for seed := first; seed <= last; seed++ {
		w := run(t, seed, cuts, os.Getenv(seedVariable) != "")
		for what, n := range w.counts {
			sum[what] += n
		}
		for _, broken := range w.broken[:min(len(w.broken), 3)] {
			t.Errorf("seed %d: %s\n\tagain: %s=%d go test ./internal/broker/coordinator -run %s", seed, broken, seedVariable, seed, t.Name())
		}
		if t.Failed() {
			t.Log(strings.Join(w.trace, "\n"))
			return
		}
	}
	t.Log(sum)
	for _, what := range append(more,
		"claimed", "refused", "committed", "dead letters settled", "members fenced", ack.String(), nack.String(), "unknown outcomes", "records missed",
	) {
		if sum[what] == 0 && last > first {
			t.Errorf("no run produced any %s", what)
		}
	}
}

// The race detector randomizes goroutine scheduling, so runs cannot be compared under it.
func TestSimulationIsDeterministic(t *testing.T) {
	for seed := uint64(1); seed <= 5 && !testscale.Race(); seed++ {
		if a, b := run(t, seed, false, true), run(t, seed, false, true); !slices.Equal(a.trace, b.trace) {
			t.Errorf("seed %d is not deterministic", seed)
		}
	}
}

// run executes one simulation in a synctest bubble. The seed determines the order of goroutines, provided that
// only one runs at a time and none is preempted.
func run(t *testing.T, seed uint64, cuts, tracing bool, options ...func(*world)) (w *world) {
	runtime.GC()
	threads, collects := runtime.GOMAXPROCS(1), debug.SetGCPercent(-1)
	defer func() {
		runtime.GOMAXPROCS(threads)
		debug.SetGCPercent(collects)
	}()
	synctest.Test(t, func(*testing.T) { w = live(seed, cuts, tracing, options) })
	return w
}

// seeds returns the range of seeds to run.
func seeds(t *testing.T) (first, last uint64) {
	env := func(variable string, otherwise uint64) uint64 {
		n, err := strconv.ParseUint(cmp.Or(os.Getenv(variable), fmt.Sprint(otherwise)), 10, 64)
		if err != nil {
			t.Fatalf("%s: %v", variable, err)
		}
		return n
	}
	if os.Getenv(seedVariable) != "" {
		return env(seedVariable, 0), env(seedVariable, 0)
	}
	first = env(firstVariable, 1)
	return first, first + env(countVariable, testscale.Pick[uint64](45, 450)) - 1
}

// world is the state shared by the brokers and clients of a simulation.
type world struct {
	mu      sync.Mutex
	rng     *rand.Rand
	topic   *simTopic
	targets *simTargets // nil in runs without transactions
	caches  map[string]*simCache
	brokers []*simBroker
	// home is the broker that leads the caches' ranges in the current epoch. It is sometimes unable to confirm
	// its lease.
	home   int
	epoch  ident.Epoch
	unsure bool
	// cuts is true if the run upgrades the cluster far enough to shard queues. level is the current feature
	// level in such a run.
	cuts  bool
	level atomic.Int32
	// lateWrites is set by withLateWrites.
	lateWrites atomic.Bool
	// moves is set by withMoves, and nodes is the number of nodes that the brokers then believe to exist.
	moves atomic.Bool
	nodes atomic.Int32
	// calm is true once fault injection has stopped.
	calm   bool
	broken []string
	counts map[string]int
	// began is the start time of the run. If tracing is set, trace records its events.
	began   time.Time
	tracing bool
	trace   []string

	faults, users sync.WaitGroup
}

// newWorld starts the brokers.
func newWorld(seed uint64, cuts, tracing bool) *world {
	w := &world{
		began: time.Now(), cuts: cuts, tracing: tracing, rng: rand.New(rand.NewPCG(seed, 0)), topic: newSimTopic(), epoch: 1, counts: map[string]int{},
		caches: map[string]*simCache{"_quire.dead": newSimCache(), "_quire.delayed": newSimCache()},
	}
	for _, name := range statestore.StateTopics() {
		w.caches[name] = newSimCache()
	}
	for at := range simBrokers {
		time.Sleep(draw(w.rng, time.Millisecond)) // simultaneous events would have no defined order
		w.brokers = append(w.brokers, w.start(at))
	}
	return w
}

func (w *world) close() {
	for _, b := range w.brokers {
		b.c.Close()
	}
}

// live is the body of one simulation run.
func live(seed uint64, cuts, tracing bool, options []func(*world)) *world {
	w := newWorld(seed, cuts, tracing)
	queues, group := w.openQueues(), w.openGroup()
	for _, option := range options {
		option(w)
	}
	producer := w.user()
	for range 3 {
		consumer, reader := w.user(), w.user()
		w.users.Go(func() { consumer.consume(queues) })
		w.users.Go(func() { group.share(reader) })
	}
	w.users.Go(producer.write)
	if w.moves.Load() {
		w.users.Go(w.user().moveReaders)
	}
	w.faults.Go(w.injectFaults)
	if cuts {
		if !w.lateWrites.Load() {
			w.faults.Go(w.upgrade)
		}
		w.users.Go(w.user().cutAndDelete)
	}
	w.faults.Wait()
	w.users.Wait()
	for _, q := range queues {
		q.settleAll(producer)
	}
	w.checkLetters(queues)
	group.settleAll(producer)
	w.close()
	return w
}

// fail records an invariant violation. The caller must hold w.mu.
func (w *world) fail(format string, args ...any) {
	w.broken = append(w.broken, fmt.Sprintf(format, args...))
	w.note("BROKEN "+format, args...)
}

func (w *world) note(format string, args ...any) {
	if w.tracing {
		w.trace = append(w.trace, fmt.Sprintf("%9.3fs "+format, append([]any{time.Since(w.began).Seconds()}, args...)...))
	}
}

// draw returns a random duration in [0, d).
func draw(rng *rand.Rand, d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }

func (w *world) isCalm() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.calm
}

// travel simulates the latency of a message to or from a broker, and may lose the message while faults are
// enabled. The caller must hold w.mu, which is released during the delay.
func (w *world) travel(b *simBroker, rng *rand.Rand) error {
	takes, lost := draw(rng, 3*time.Millisecond), !w.calm && rng.IntN(60) == 0
	if lost {
		takes = draw(rng, 2*time.Second)
	}
	w.mu.Unlock()
	<-time.After(takes) // simulated time; not time.Sleep, because repolint cannot tell that brokers run in the bubble
	w.mu.Lock()
	if lost || b.dead {
		return status.New(status.Unknown, "the connection broke")
	}
	return nil
}

// user is a simulated client. It has its own random source, so the result does not depend on which of two
// clients wakes first from the same event.
type user struct {
	w   *world
	rng *rand.Rand
}

// userKey is the context key for a request's user.
type userKey struct{}

func (w *world) user() *user {
	w.mu.Lock()
	defer w.mu.Unlock()
	return &user{w, w.split()}
}

// split derives an independent random source. The caller must hold w.mu.
func (w *world) split() *rand.Rand { return rand.New(rand.NewPCG(w.rng.Uint64(), 0)) }

func (u *user) draw(d time.Duration) time.Duration { return draw(u.rng, d) }

func (u *user) travel(b *simBroker) error {
	u.w.mu.Lock()
	defer u.w.mu.Unlock()
	return u.w.travel(b, u.rng)
}

// request sends m to a random broker. It returns an unknown_outcome error if the outcome is ambiguous.
func request[R wire.Message](ctx context.Context, u *user, t wire.Type, m wire.Message) (res R, err error) {
	u.w.mu.Lock()
	b := u.w.brokers[u.rng.IntN(len(u.w.brokers))]
	down := b.dead
	u.w.mu.Unlock()
	if down || u.travel(b) != nil {
		return res, status.New(status.Unavailable, "the broker is down")
	}
	// A crashed broker's goroutines keep running in the simulation, and would retry their writes for ever.
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	answer, err := b.c.Handle(context.WithValue(ctx, userKey{}, u), t, m)
	if u.travel(b) != nil {
		return res, status.New(status.Unknown, "the connection broke")
	}
	if err != nil {
		return res, err
	}
	return answer.(R), nil
}

// write appends records with a few different keys, some of them delayed.
func (u *user) write() {
	w := u.w
	for n := 0; !w.isCalm(); n++ {
		time.Sleep(u.draw(600 * time.Millisecond))
		r := batch.Record{Key: []byte{'a' + byte(u.rng.IntN(6))}, Value: fmt.Append(nil, n), Time: now()}
		switch u.rng.IntN(10) {
		case 0, 1:
			r.NotBefore = r.Time + ident.Timestamp(u.draw(200*time.Millisecond).Microseconds())
		case 2, 3:
			r.NotBefore = r.Time + ident.Timestamp(u.draw(30*time.Second).Microseconds())
		}
		w.append(&r)
	}
}

func (w *world) append(r *batch.Record) {
	b := batch.NewBuilder(batch.Options{})
	err := b.Add(r)
	w.mu.Lock()
	if err == nil {
		_, err = w.topic.append(b.Finish())
	}
	if err != nil {
		w.fail("%v", err)
	}
	w.note("%s is appended with key %s, not before %v", r.Value, r.Key, max(r.NotBefore-r.Time, 0))
	w.mu.Unlock()
}

// injectFaults injects random faults for faultDuration.
func (w *world) injectFaults() {
	for began := time.Now(); time.Since(began) < faultDuration; {
		w.mu.Lock()
		next := draw(w.rng, 3*time.Second)
		w.mu.Unlock()
		time.Sleep(next)
		w.mu.Lock()
		activeRanges, what := len(w.topic.activeRanges()), w.rng.IntN(12)
		switch {
		case what < 2 && activeRanges < 8:
			w.topic.split(w.rng.IntN(activeRanges))
		case what == 2 && activeRanges > 1:
			w.topic.merge(w.rng.IntN(activeRanges - 1))
		case what == 3:
			w.topic.retain(w.rng.IntN(len(w.topic.graph.Ranges)), w.rng.IntN(8))
		case what < 6:
			w.depose(w.rng.IntN(len(w.brokers)))
		case what == 6:
			w.unsure = !w.unsure
		case what < 10:
			at, crash := w.rng.IntN(len(w.brokers)), w.rng.IntN(3) > 0
			w.faults.Go(func() { w.restart(at, crash) })
		}
		w.mu.Unlock()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.calm, w.unsure = true, false
}

// depose moves leadership to the broker to. The other brokers learn of it after a delay. The caller must hold
// w.mu.
func (w *world) depose(to int) {
	w.home, w.unsure = to, false
	w.epoch++
	w.note("broker %d has the lease", to)
	for at := range w.brokers {
		after := draw(w.rng, 8*time.Second)
		w.faults.Go(func() {
			<-time.After(after) // see world.travel
			w.mu.Lock()
			defer w.mu.Unlock()
			w.brokers[at].home = w.home
		})
	}
}

// restart stops a broker, discarding its memory, and starts a new process in its place.
func (w *world) restart(at int, crash bool) {
	w.mu.Lock()
	b := w.brokers[at]
	if b.ending {
		w.mu.Unlock()
		return
	}
	b.ending, b.dead = true, crash
	w.note("broker %d ends, crash %v", at, crash)
	w.mu.Unlock()
	b.c.Close()
	w.mu.Lock()
	b.dead = true
	after := draw(b.rng, 5*time.Second)
	w.mu.Unlock()
	<-time.After(after) // see world.travel
	next := w.start(at)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.brokers[at] = next
	w.note("broker %d is back", at)
	w.epoch++
}
