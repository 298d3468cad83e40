package kafkagroup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/testing/testscale"
)

const (
	simPartitions = 6
	simStep       = 100 * time.Millisecond
	simSession    = 3 * time.Second
	simRebalance  = 5 * time.Second
)

// world is a coordinator, a network and consumers. The network delays, drops and repeats messages, the coordinator crashes
// back to its durable state, and consumers stall, restart and leave.
type world struct {
	t      *testing.T
	rnd    *rand.Rand
	now    Time
	faults bool

	state   *State
	durable []byte
	// held has the responses that wait for the next write.
	held     []func()
	messages []message
	// consumers holds the running processes.
	consumers []*consumer
	serial    int

	// seats holds the instance of each static member ID.
	seats map[string]string

	// These record what the coordinator has sent.
	generations map[int32]*generation
	newest      int32
	fenced      map[string]bool
	committed   [simPartitions]int64
	commits     int
}

type message struct {
	due     time.Duration
	deliver func()
}

type generation struct {
	leader, protocol string
	owners           map[byte]string
}

type consumer struct {
	instance    string
	cooperative bool
	caller      Caller
	joining     bool
	// plan is what it sends with a sync, and syncing whether it has yet to get its assignment.
	plan    map[string][]byte
	syncing bool
	owned   []byte
	// stamp belongs to the connection in use, and spare to an idle one.
	stamp, spare Stamp
	// request identifies the request whose response it accepts. It sends the next one at wake.
	request int
	wake    time.Duration
}

func (w *world) next() int { w.serial++; return w.serial }

func (w *world) chance(p float64) bool { return w.faults && w.rnd.Float64() < p }

func (w *world) transmit(deliver func()) {
	for copies := 1; copies > 0 && !w.chance(0.02); copies-- {
		delay := time.Duration(0)
		if w.chance(0.04) {
			delay = time.Duration(w.rnd.Int64N(int64(2 * simSession)))
		}
		if w.messages = append(w.messages, message{w.now.Elapsed + delay, deliver}); w.chance(0.03) {
			copies++
		}
	}
}

// call sends a request. serve runs at the coordinator, and returns a check for when the response leaves it, and the
// consumer's reaction.
func (w *world) call(c *consumer, serve func() (sent, received func())) {
	request := w.next()
	c.request, c.wake = request, w.now.Elapsed+time.Second
	w.transmit(func() {
		var sent, received func()
		w.change(func() { sent, received = serve() })
		w.held = append(w.held, func() {
			sent()
			w.transmit(func() {
				if c.request == request {
					c.request, c.wake = 0, w.now.Elapsed+simStep
					received()
				}
			})
		})
	})
}

// change runs f, and checks that the revision reveals any change of the stored form.
func (w *world) change(f func()) {
	before, revision := w.state.Append(nil), w.state.Revision()
	if f(); w.state.Revision() == revision && !bytes.Equal(before, w.state.Append(nil)) {
		w.t.Fatal("the state has changed without a new revision")
	}
}

func (w *world) start(instance string) {
	w.consumers = append(w.consumers, &consumer{
		instance: instance, cooperative: w.rnd.IntN(2) == 0, caller: Caller{Instance: instance, Generation: -1}, joining: true,
	})
}

func (w *world) stop(c *consumer) {
	c.request = 0
	w.consumers = slices.DeleteFunc(w.consumers, func(o *consumer) bool { return o == c })
}

// rejected is a consumer's reaction to an error.
func (w *world) rejected(c *consumer, err error) {
	switch c.joining, c.syncing = true, false; {
	case errors.Is(err, ErrRebalancing):
	case errors.Is(err, ErrIllegalGeneration):
		c.owned = nil
	case errors.Is(err, ErrUnknownMember), errors.Is(err, ErrFencedInstance): // the latter restarts the process
		c.owned, c.caller.Member = nil, ""
	default:
		w.t.Fatalf("unexpected error: %v", err)
	}
}

func (w *world) noteRejection(id string, err error) {
	if errors.Is(err, ErrFencedInstance) {
		w.fenced[id] = true
	}
}

func (w *world) join(c *consumer) {
	if !c.cooperative {
		c.owned = nil
	}
	protocols := []Protocol{{"range", slices.Clone(c.owned)}, {"sticky", slices.Clone(c.owned)}}
	if c.cooperative {
		slices.Reverse(protocols)
	}
	r := JoinRequest{ProtocolType: ConsumerProtocol, Profile: Profile{
		ID: c.caller.Member, Instance: c.instance, SessionTimeout: simSession, RebalanceTimeout: simRebalance, Protocols: protocols, Topics: []string{"t"},
	}}
	if r.ID == "" {
		r.ID, r.Arrival = fmt.Sprint("m", w.next()), Direct+Arrival(w.rnd.IntN(2))
		w.seats[r.ID] = c.instance
	}
	w.call(c, func() (sent, received func()) {
		j, err := w.state.Join(w.now, r)
		var plan map[string][]byte
		if j != nil && j.Members != nil {
			plan = assignPartitions(j)
		}
		return func() {
				if j != nil {
					w.noteGeneration(j)
				}
			}, func() {
				if err != nil && !errors.Is(err, ErrMemberIDRequired) {
					w.rejected(c, err)
				} else if c.caller.Member = r.ID; j != nil {
					c.caller.Generation, c.joining, c.syncing, c.plan = j.Generation, false, true, plan
				}
			}
	})
}

// assignPartitions deals out the partitions. One that another member still owns stays unassigned until the next generation.
func assignPartitions(j *Joined) map[string][]byte {
	plan := map[string][]byte{}
	for p := range byte(simPartitions) {
		target := j.Members[int(p)%len(j.Members)]
		if !slices.ContainsFunc(j.Members, func(m *Member) bool {
			owned, _ := m.Metadata(j.Protocol)
			return m != target && bytes.Contains(owned, []byte{p})
		}) {
			plan[target.ID] = append(plan[target.ID], p)
		}
	}
	return plan
}

// seatOf returns a name that the processes of a static member share, because they inherit from each other.
func (w *world) seatOf(member string) string { return cmp.Or(w.seats[member], member) }

func (w *world) noteGeneration(j *Joined) {
	g := w.generations[j.Generation]
	if g == nil {
		g = &generation{j.Leader, j.Protocol, map[byte]string{}}
		w.generations[j.Generation] = g
	}
	if g.protocol != j.Protocol || w.seatOf(g.leader) != w.seatOf(j.Leader) {
		w.t.Fatalf("generation %d has leader %s with %s, and leader %s with %s", j.Generation, g.leader, g.protocol, j.Leader, j.Protocol)
	}
	if j.Generation < w.newest {
		w.t.Fatalf("generation %d was announced after %d", j.Generation, w.newest)
	}
	w.newest = j.Generation
}

func (w *world) sync(c *consumer) {
	r := SyncRequest{Caller: c.caller, Assignments: c.plan}
	w.call(c, func() (sent, received func()) {
		assignment, ready, err := w.state.Sync(w.now, r)
		return func() {
				for _, p := range assignment {
					owners := w.generations[r.Generation].owners
					if owner, ok := owners[p]; ok && owner != w.seatOf(r.Member) {
						w.t.Fatalf("generation %d gave partition %d to %s and to %s", r.Generation, p, owner, r.Member)
					}
					owners[p] = w.seatOf(r.Member)
				}
			}, func() {
				if err != nil {
					w.rejected(c, err)
				} else if ready {
					c.joining = slices.ContainsFunc(c.owned, func(p byte) bool { return !slices.Contains(assignment, p) })
					c.owned, c.syncing = assignment, false
				}
			}
	})
}

// commit commits a position that is higher than any before it, so no stored offset may ever decrease.
func (w *world) commit(c *consumer) {
	opened := Stamp{Connected: w.now.Cluster}
	switch timedOut := c.request != 0; {
	case c.stamp.Connected == 0:
		c.stamp, c.spare = opened, Stamp{Connected: w.now.Cluster - 1}
	case timedOut && w.rnd.IntN(2) == 0:
		c.stamp, c.spare = c.spare, opened
	case timedOut:
		c.stamp = opened
	}
	c.stamp.Sequence++
	caller, stamp, o := c.caller, c.stamp, Offset{Partition: int32(c.owned[w.rnd.IntN(len(c.owned))]), Offset: int64(w.next())}
	w.call(c, func() (sent, received func()) {
		err := w.state.Commit(w.now, caller, stamp, []TopicOffsets{{ID: ident.TopicID{1}, Name: "t", Offsets: []Offset{o}}})
		return func() {
				if w.noteRejection(caller.Member, err); err != nil {
					return
				}
				if w.fenced[caller.Member] || caller.Generation < w.newest {
					w.t.Fatalf("fenced member %s of generation %d has committed", caller.Member, caller.Generation)
				}
				if o.Offset < w.committed[o.Partition] {
					w.t.Fatalf("partition %d moved back from %d to %d", o.Partition, w.committed[o.Partition], o.Offset)
				}
				w.committed[o.Partition] = o.Offset
				w.commits++
			}, func() {
				if err != nil {
					w.rejected(c, err)
				}
			}
	})
}

func (w *world) heartbeat(c *consumer) {
	caller := c.caller
	w.call(c, func() (sent, received func()) {
		err := w.state.Heartbeat(w.now, caller)
		return func() { w.noteRejection(caller.Member, err) }, func() {
			if err != nil {
				w.rejected(c, err)
			}
		}
	})
}

func (w *world) act(c *consumer) {
	switch {
	case w.chance(0.002): // crashes, and may come back
		if w.stop(c); c.instance != "" || w.rnd.IntN(2) == 0 {
			w.start(c.instance)
		}
	case w.chance(0.002) && c.instance == "":
		w.stop(c)
		w.transmit(func() { w.change(func() { _ = w.state.Leave(w.now, c.caller.Member, "") }) })
	case w.chance(0.002):
		c.wake = w.now.Elapsed + time.Duration(w.rnd.Int64N(int64(2*simSession)))
	case c.joining:
		w.join(c)
	case c.syncing:
		w.sync(c)
	case len(c.owned) > 0 && w.rnd.IntN(2) == 0:
		w.commit(c)
	default:
		w.heartbeat(c)
	}
}

func (w *world) step() {
	w.now = Time{w.now.Elapsed + simStep, w.now.Cluster.Add(simStep)}
	if w.chance(0.01) && len(w.consumers) < 7 {
		w.start("")
	}
	for _, c := range slices.Clone(w.consumers) {
		if c.wake <= w.now.Elapsed {
			w.act(c)
		}
	}
	pending := w.messages
	w.messages = nil
	w.rnd.Shuffle(len(pending), func(i, j int) { pending[i], pending[j] = pending[j], pending[i] })
	for _, m := range pending {
		if m.due <= w.now.Elapsed {
			m.deliver()
		} else {
			w.messages = append(w.messages, m)
		}
	}
	w.change(func() { w.state.Expire(w.now) })
	switch {
	case w.chance(0.01):
		w.crash()
	case !w.chance(0.3):
		held := w.held
		w.durable, w.held = w.state.Append(nil), nil
		for _, respond := range held {
			respond()
		}
	}
}

func (w *world) crash() {
	var err error
	if w.state, err = Load(w.durable, w.now); err != nil || !bytes.Equal(w.state.Append(nil), w.durable) {
		w.t.Fatalf("the stored state does not load as it was: %v", err)
	}
	w.held = nil
	for p, want := range w.committed {
		if o, _ := w.state.OffsetsOf(ident.TopicID{1}).Find(int32(p)); o.Offset != want {
			w.t.Fatalf("partition %d has offset %d after a failover, but %d was acknowledged", p, o.Offset, want)
		}
	}
}

// settled reports whether the group is stable, with exactly the running consumers, each partition at one of them.
func (w *world) settled() bool {
	var owned []byte
	for _, c := range w.consumers {
		if c.joining || c.syncing || c.caller.Generation != w.state.Generation() {
			return false
		}
		owned = append(owned, c.owned...)
	}
	slices.Sort(owned)
	return w.state.Phase() == Stable && len(w.state.Members()) == len(w.consumers) && bytes.Equal(owned, []byte{0, 1, 2, 3, 4, 5})
}

func TestGroupAgreesAndSettlesUnderFaults(t *testing.T) {
	generations, commits := 0, 0
	for seed := range uint64(testscale.Pick(20, 3000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := &world{t: t, rnd: rand.New(rand.NewPCG(seed, 0)), faults: true, generations: map[int32]*generation{}, fenced: map[string]bool{}, seats: map[string]string{}}
			w.state = New(w.now)
			w.durable = w.state.Append(nil)
			for _, instance := range []string{"", "", "a", "b"} {
				w.start(instance)
			}
			for range time.Minute / simStep {
				w.step()
			}
			// Delayed messages arrive for two sessions. The last may add a member that then has to expire.
			w.faults = false
			for range (3*simSession + 2*simRebalance) / simStep {
				w.step()
			}
			generation := w.state.Generation()
			for range 2 * simSession / simStep {
				if w.step(); !w.settled() || w.state.Generation() != generation {
					t.Fatalf("the group has not settled: %v in generation %d with %d members for %d consumers",
						w.state.Phase(), w.state.Generation(), len(w.state.Members()), len(w.consumers))
				}
			}
			generations, commits = generations+len(w.generations), commits+w.commits
		})
	}
	if generations < 100 || commits < 1000 {
		t.Errorf("the runs had only %d generations and %d commits", generations, commits)
	}
}
