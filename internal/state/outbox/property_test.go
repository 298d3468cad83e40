package outbox

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/testing/testscale"
	"github.com/quirelog/quire/status"
)

const (
	modelTopics = 4
	// modelRanges is the number of equal ranges of each topic.
	modelRanges = 4
	modelTick   = 50 * time.Millisecond
)

// model runs a relay against ranges that remember only their last applied IDs. Its network delays, repeats and fails
// deliveries, and its relay is replaced at random while the deliveries of earlier relays are still in flight.
type model struct {
	t      *testing.T
	rnd    *rand.Rand
	now    time.Duration
	offset ident.Offset
	relay  *Relay
	// wake is when the relay has asked to be called, and touched is set if it was given something new.
	wake    time.Duration
	touched bool
	// stored holds the state store's entries, and txs every transaction in the order of its commit.
	stored  map[string]Stored
	txs     []*modelTx
	ranges  [modelTopics][modelRanges]modelRange
	network []*Delivery
	// faulty enables the network's faults and the replacement of the relay.
	faulty bool
	// last holds the ID of the latest write to each position.
	last map[modelPosition]ID
}

type modelRange struct {
	Applied
	// down makes the range fail, and silent makes it do so without a response.
	down, silent bool
}

type modelPosition struct {
	topic ident.TopicID
	at    ident.Position
}

// modelTx is a transaction. The Delta of each effect is its number in model.txs, and the Time its index.
type modelTx struct {
	effects []Effect
	applied []bool
	// holds is the outcome of its condition, or true if it has none.
	holds, finished bool
}

func rangeAt(p ident.Position) int { return int(p >> 62) }

func (m *model) commit() {
	tx := &modelTx{holds: true}
	for i := range 1 + m.rnd.IntN(4) {
		topic := m.rnd.IntN(modelTopics)
		e := Effect{Kind: Put, Topic: Target{strconv.Itoa(topic), ident.TopicID{byte(topic)}}, Delta: int64(len(m.txs)), Time: ident.Timestamp(i)}
		if m.rnd.IntN(2) == 0 {
			e.Kind = Append
		}
		if e.Kind == Put || m.rnd.IntN(4) > 0 {
			e.Key = []byte(strconv.Itoa(m.rnd.IntN(24)))
		}
		if i == 0 && e.Key != nil && m.rnd.IntN(4) == 0 {
			e.IfAbsent, tx.holds = true, m.rnd.IntN(3) > 0
		}
		tx.effects, tx.applied = append(tx.effects, e), append(tx.applied, false)
	}
	m.store(strconv.Itoa(len(m.txs)), &Entry{Effects: tx.effects})
	m.txs = append(m.txs, tx)
}

func (m *model) store(key string, e *Entry) {
	m.offset++
	m.stored[key], m.touched = Stored{key, version(1, m.offset), e}, true
	m.relay.Add(m.stored[key], m.now)
}

func (m *model) entries() []Stored {
	return slices.SortedFunc(maps.Values(m.stored), func(a, b Stored) int { return a.Version.Compare(b.Version) })
}

// run advances the model by d. The relay is called only when its driver would call it.
func (m *model) run(d time.Duration, commitsPerTick float64) {
	for end := m.now + d; m.now < end; m.now += modelTick {
		if m.rnd.Float64() < commitsPerTick {
			m.commit()
		}
		if m.faulty && m.rnd.IntN(100) == 0 {
			m.relay, m.touched = NewRelay(testStore), true
			for _, s := range m.entries() {
				m.relay.Add(s, m.now)
			}
		}
		for m.touched || m.wake != 0 && m.wake <= m.now {
			m.touched = false
			m.do(m.relay.Next(m.now))
		}
		m.transmit()
	}
}

func (m *model) do(w Work) {
	m.wake, m.network = w.Wake, append(m.network, w.Deliveries...)
	for _, topic := range w.Locate {
		m.relay.SetRanges(topic.ID, []ident.Position{1 << 62, 2 << 62, 3 << 62})
		m.touched = true
	}
	for _, v := range w.Verdicts {
		m.store(v.Key, v.Entry)
	}
	for _, e := range w.Finished {
		n, _ := strconv.Atoi(e.Key)
		tx := m.txs[n]
		if tx.finished = true; e.Entry.Rejected == tx.holds || slices.Contains(tx.applied, !tx.holds) {
			m.t.Fatalf("transaction %d finished with rejected=%v: %+v", n, e.Entry.Rejected, tx)
		}
		delete(m.stored, e.Key)
		m.relay.Remove(e.Key)
	}
}

func (m *model) transmit() {
	due := m.network
	m.network = nil
	m.rnd.Shuffle(len(due), func(i, j int) { due[i], due[j] = due[j], due[i] })
	for _, d := range due {
		if m.faulty && m.rnd.IntN(2) == 0 {
			if m.network = append(m.network, d); m.rnd.IntN(2) == 0 {
				continue
			}
		}
		if receipt, responded, err := m.deliver(d); responded {
			m.relay.Delivered(d, receipt, err, m.now)
			m.touched = true
		}
	}
}

// deliver applies the parts of d whose ranges are up.
func (m *model) deliver(d *Delivery) (receipt Receipt, responded bool, err error) {
	responded = true
	for i := range d.Items {
		it := &d.Items[i]
		at := d.Position(it)
		r, source := &m.ranges[d.Topic.ID[0]][rangeAt(at)], SourceOf(d.Store)
		if r.down {
			responded, err = responded && !r.silent, status.New(status.NoQuorum, "the range is down")
			continue
		}
		if !r.Has(source, at, it.ID) {
			holds := m.txs[it.Delta].holds
			if holds || !it.Conditional() {
				m.write(it, at)
			}
			first := ident.Position(rangeAt(at)) << 62
			r.Replay(new(d.Mark(keyspace.KeyRange{First: first, Last: first + 1<<62 - 1}, it.ID, holds && it.Conditional())))
		}
		if r.Held(source, it.ID) {
			receipt.Held = append(receipt.Held, it.ID)
		}
	}
	if m.faulty && m.rnd.IntN(10) == 0 {
		err = status.New(status.Unknown, "the response was lost")
	}
	return receipt, responded, err
}

// write applies an effect, and checks that it does so once and in order.
func (m *model) write(it *Item, at ident.Position) {
	tx, p := m.txs[it.Delta], modelPosition{it.Topic.ID, at}
	if tx.applied[it.Time] || !tx.holds || it.ID.Compare(m.last[p]) <= 0 {
		m.t.Fatalf("effect %v is applied twice, after a failed condition, or after %v: %+v", it.ID, m.last[p], tx)
	}
	for i, e := range tx.effects {
		followsAppend := slices.ContainsFunc(tx.effects[:i], func(a Effect) bool {
			return a.Kind == Append && a.Topic == e.Topic && string(a.Key) == string(e.Key) && !a.Conditional()
		})
		if it.Kind == Append && !it.Conditional() && e.Kind == Put && !followsAppend && !tx.applied[i] {
			m.t.Fatalf("append %v is applied before a put of its transaction: %+v", it.ID, tx)
		}
	}
	tx.applied[it.Time], m.last[p] = true, it.ID
}

// checkOnlyDependentsWait checks that each unfinished transaction depends on a range that is down, as T17 defines it.
// Effects that are applied count too, because a new relay must deliver them again.
func (m *model) checkOnlyDependentsWait() {
	held := map[modelPosition]bool{}
	for _, s := range m.entries() {
		effects := s.Entry.Effects
		if s.Entry.Undecided() {
			effects = effects[:1]
		}
		depends := false
		for _, late := range []bool{false, true} {
			waitsForKeys := depends
			for _, e := range steps(effects) {
				p := modelPosition{e.Topic.ID, positionOf(testStore, &Item{ID{Version: s.Version}, e.Effect})}
				if e.late == late && (waitsForKeys || held[p] || m.ranges[p.topic[0]][rangeAt(p.at)].down) {
					held[p], depends = true, true
				}
			}
		}
		if !depends {
			m.t.Fatalf("transaction %s is unfinished although it depends on no range that is down: %+v", s.Key, effects)
		}
	}
}

// breakSomething takes one range or one whole topic down.
func (m *model) breakSomething() {
	topic, one, whole, silent := &m.ranges[m.rnd.IntN(modelTopics)], m.rnd.IntN(modelRanges), m.rnd.IntN(2) == 0, m.rnd.IntN(2) == 0
	for i := range topic {
		if whole || i == one {
			topic[i].down, topic[i].silent = true, silent
		}
	}
}

func (m *model) repairAll() {
	for topic := range m.ranges {
		for i := range m.ranges[topic] {
			m.ranges[topic][i].down = false
		}
	}
}

func TestIndependentTransactionsFinishExactlyOnceWhileTargetsAreDown(t *testing.T) {
	const settle = 2 * DeliveryTimeout
	for seed := range uint64(testscale.Pick(100, 3000)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &model{
				t: t, rnd: rand.New(rand.NewPCG(seed, 0)), now: modelTick, relay: NewRelay(testStore),
				stored: map[string]Stored{}, last: map[modelPosition]ID{},
			}
			for range 3 {
				if m.rnd.IntN(2) == 0 {
					m.repairAll()
				}
				m.faulty = true
				m.run(time.Second, 0.5)
				m.breakSomething()
				m.run(4*time.Second, 0.5)
				m.faulty = false
				m.run(2*time.Second, 0.5)
				m.run(settle, 0)
				m.checkOnlyDependentsWait()
			}
			m.repairAll()
			m.run(settle, 0)
			if i := slices.IndexFunc(m.txs, func(tx *modelTx) bool { return !tx.finished }); i >= 0 || len(m.relay.targets) > 0 {
				t.Fatalf("after the repair, transaction %d is unfinished and the relay has %d targets", i, len(m.relay.targets))
			}
		})
	}
}
