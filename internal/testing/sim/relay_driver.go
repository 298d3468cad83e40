package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/status"
)

// relayDriver runs an outbox.Relay in a simulated process. In production, internal/broker/coordinator does this.
type relayDriver struct {
	*outbox.Relay
	store *stateStore
	n     *node
	life  int
	// fenced is set once a write has shown that another relay took over.
	fenced bool
	wake   time.Duration
}

// takeOver starts a new relay if the current relay has stopped, and occasionally while it is still running. The new
// relay fences its predecessors and loads the state store's entries.
func (st *stateStore) takeOver() {
	s, n := st.s, st.s.randomMember()
	if r := st.relay; n == nil || s.oracle.topic() == nil || r != nil && r.running() && (s.Calm || !s.Chance(5)) {
		return
	}
	n.Input(func() {
		r := &relayDriver{Relay: outbox.NewRelay(st.id), store: st, n: n, life: n.Life}
		if st.relay = r; st.newest.Epoch == 0 || s.Chance(2) {
			st.newest.Epoch++
		}
		s.Logf("n%d: relays store %d, with %d entries", n.Number, st.number, len(st.entries))
		byVersion := func(a, b string) int { return st.entries[a].version.Compare(st.entries[b].version) }
		for _, key := range slices.SortedFunc(maps.Keys(st.entries), byVersion) {
			entry, err := outbox.DecodeEntry(st.entries[key].value)
			s.Must(err)
			r.Add(outbox.Stored{Key: key, Version: st.entries[key].version, Entry: entry}, r.now())
		}
		r.work()
	})
}

func (r *relayDriver) now() time.Duration { return time.Duration(r.n.Clock()) }

func (r *relayDriver) running() bool { return r.n.Up && r.n.Life == r.life && !r.fenced }

// input runs a step of the relay in its process, unless the relay has stopped.
func (r *relayDriver) input(do func()) {
	r.n.Input(func() {
		if r.running() {
			do()
			r.work()
		}
	})
}

// write changes the state store after a delay, unless another relay has taken over by then.
func (r *relayDriver) write(apply func()) {
	s := r.n.s
	delay := s.Between(0, 5*millisecond)
	if !s.Calm && s.Chance(10) {
		delay = s.Between(0, time.Second)
	}
	s.After(delay, func() {
		r.input(func() {
			if r.fenced = r.store.relay != r; !r.fenced {
				apply()
			}
		})
	})
}

// commit stores a new transaction, unless the relay rejects it.
func (r *relayDriver) commit(key string, entry *outbox.Entry) {
	if r.Admit(key, entry, r.now()) == nil {
		r.write(func() { r.Add(r.store.put(key, entry), r.now()) })
	}
}

func (r *relayDriver) work() {
	if r.fenced {
		return
	}
	w := r.Next(r.now())
	for _, d := range w.Deliveries {
		r.send(d)
	}
	for _, v := range w.Verdicts {
		r.write(func() {
			if !v.Entry.Rejected {
				r.n.s.counts.HeldConditions++
			}
			r.Add(r.store.put(v.Key, v.Entry), r.now())
		})
	}
	for _, e := range w.Finished {
		r.store.answer(&e)
		r.write(func() {
			delete(r.store.entries, e.Key)
			r.Remove(e.Key)
		})
	}
	if w.Wake != 0 && w.Wake != r.wake {
		r.wake = w.Wake
		r.n.s.After(w.Wake-r.now()+millisecond, func() { r.input(func() { r.wake = 0 }) })
	}
}

// send submits a delivery. While faults are being injected, a duplicate may reach a random node many seconds later, and
// the original or its response may be lost.
func (r *relayDriver) send(d *outbox.Delivery) {
	s := r.n.s
	done := func(res leader.Result, err error) {
		var receipt outbox.Receipt
		if err == nil {
			receipt = *res.Receipt
		}
		if !s.Calm && s.Chance(10) {
			err = status.New(status.Unknown, "the response was lost")
		}
		s.After(0, func() { r.input(func() { r.Delivered(d, receipt, err, r.now()) }) })
	}
	if !s.Calm && s.Chance(3) {
		s.After(s.Between(0, 8*time.Second)>>s.Rand.IntN(8), func() { s.deliverLate(d) })
		if s.Chance(4) {
			done(leader.Result{}, status.New(status.Unknown, "the delivery is delayed"))
			return
		}
	}
	r.n.deliver(d, done)
}

func (s *sim) deliverLate(d *outbox.Delivery) {
	if n := s.randomMember(); n != nil {
		s.counts.LateDeliveries++
		n.Input(func() { n.deliver(d, func(leader.Result, error) {}) })
	}
}

func (n *node) deliver(d *outbox.Delivery, done func(leader.Result, error)) {
	if n.seen == nil {
		done(leader.Result{}, leader.ErrNoLeader)
		return
	}
	n.append(leader.Deliver(d, n.Clock(), done))
}

// serveDelivery handles a delivery that another node has encoded and forwarded.
func (p *rangeDriver) serveDelivery(encoded []byte, done func(leader.Result, error)) {
	d, err := outbox.DecodeDelivery(encoded, outbox.Target{Name: p.n.s.name.Short(), ID: p.n.s.topic})
	p.n.s.Must(err)
	a := leader.Deliver(d, p.n.Clock(), done)
	if err := p.lead().AppendForwarded(a); err != nil {
		p.n.refuse(&a, err)
	}
}
