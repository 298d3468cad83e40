package sim

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/counter"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
)

// This file contains the transaction workload and its checks. Each effect is a trackedRecord, so the oracle's
// comparison of the log with the responses covers it: the effects of a finished transaction are in the log once and
// in order, those of a rejected one are not, and every condition held at its place in the log.

// maxOpenTransactions limits the entries of a state store, so that a delivery fits into the small buffers of a run.
const maxOpenTransactions = 30

// stateStore models a state store as a durable, linearizable map. It does not simulate replication, because a real
// state store is replicated like any other cache topic.
type stateStore struct {
	s      *sim
	number int
	id     ident.TopicID
	// relay is the current relay, the only one that can write to the store. Earlier relays keep delivering effects
	// until one of their writes fails.
	relay   *relayDriver
	newest  keyindex.Version
	entries map[string]storedEntry
	// effects holds the effects of every transaction by entry key. released counts the effects that have been assigned
	// an outbox.ID and so can be delivered.
	effects  map[string][]*trackedRecord
	released uint64
}

type storedEntry struct {
	version keyindex.Version
	value   []byte
}

func (s *sim) startTransactions() {
	if !s.scenario.transactions {
		return
	}
	for i := range 2 {
		st := &stateStore{
			s: s, number: i, id: ident.TopicID{0: 0xee, 15: byte(i)},
			entries: map[string]storedEntry{}, effects: map[string][]*trackedRecord{},
		}
		s.stores = append(s.stores, st)
		s.Every(5*time.Millisecond, 60*time.Millisecond, st.begin)
		s.Every(50*time.Millisecond, 300*time.Millisecond, st.takeOver)
	}
}

// begin submits a new transaction to the store's relay.
func (st *stateStore) begin() {
	s, r := st.s, st.relay
	if r == nil || s.stopped || len(st.entries) >= maxOpenTransactions {
		return
	}
	key, entry := strconv.Itoa(len(st.effects)), &outbox.Entry{Reader: "reader"}
	var records []*trackedRecord
	for range 1 + s.Rand.IntN(4) {
		f, e := st.newEffect()
		records, entry.Effects = append(records, f), append(entry.Effects, e)
	}
	if i := s.Rand.IntN(len(records)); s.cfg.Type == catalog.Cache && s.Chance(2) {
		e, cond := &entry.Effects[i], &records[i].change.Cond
		cond.Version = s.users[s.Rand.IntN(len(s.users))].known[records[i].key]
		if cond.Absent = cond.Version == (keyindex.Version{}) || s.Chance(2); cond.Absent {
			cond.Version = keyindex.Version{}
		}
		e.IfAbsent, e.IfVersion = cond.Absent, cond.Version.String()
	}
	if st.effects[key] = records; outbox.Check(entry.Effects) == nil {
		r.input(func() { r.commit(key, entry) })
	}
}

// newEffect returns a random effect for the topic's type. Its value or delta identifies it in the log.
func (st *stateStore) newEffect() (*trackedRecord, outbox.Effect) {
	s := st.s
	f := &trackedRecord{id: uint64(len(s.oracle.records)), writer: 200 + st.number, sent: s.Now, session: 1}
	s.oracle.records = append(s.oracle.records, f)
	e := outbox.Effect{Kind: outbox.Append, Topic: outbox.Target{Name: s.name.Short(), ID: s.topic}, Value: valueOf(f)}
	if s.cfg.Type == catalog.Log {
		if s.Chance(4) {
			return f, e
		}
		f.key = keyOf(s.Rand.IntN(keys))
	} else {
		f.key = "user's " + keyOf(s.Rand.IntN(2*userKeys)) // half of the keys are shared with plain writes
		f.change = &keyhistory.Change{ID: f.id, Key: f.key, Sent: f.sent}
	}
	e.Key = []byte(f.key)
	f.at = keyspace.PositionOf(e.Key)
	switch s.cfg.Type {
	case catalog.Counter:
		f.change.Delta = int64(f.id) + 1
		e.Kind, e.Value, e.Delta = outbox.Add, nil, f.change.Delta
	case catalog.Cache:
		if e.Kind = outbox.Put; s.Chance(2) {
			f.change.TTL = s.Between(50*time.Millisecond, 500*time.Millisecond)
			e.TTL = f.change.TTL
		}
	}
	return f, e
}

// effectID returns the ID of the trackedRecord for a record that an effect wrote.
func effectID(v *batch.View) uint64 {
	if v.Kind == batch.Delta {
		delta, _ := counter.ParseNumber(v.Value)
		return uint64(delta - 1)
	}
	return binary.BigEndian.Uint64(v.Value)
}

// put stores an outbox entry under a new version. It assigns sequence numbers to the effects that become deliverable
// with this version, so that the oracle can check their order in the log.
func (st *stateStore) put(key string, entry *outbox.Entry) outbox.Stored {
	st.newest.Offset += ident.Offset(1 + st.s.Rand.IntN(3))
	st.entries[key] = storedEntry{st.newest, entry.Encode()}
	for i, f := range st.effects[key] {
		if f.sequence == 0 && (!entry.Undecided() || entry.Effects[i].Conditional()) {
			st.released++
			f.sequence = st.released
		}
	}
	return outbox.Stored{Key: key, Version: st.newest, Entry: entry}
}

// answer records the outcome of a finished transaction. Several relays may finish the same entry, and the run fails if
// they disagree.
func (st *stateStore) answer(e *outbox.Stored) {
	s := st.s
	for _, f := range st.effects[e.Key] {
		switch {
		case e.Entry.Rejected && f.acked > 0, !e.Entry.Rejected && f.rejected:
			s.Fail("T9: transaction %s of store %d was both committed and rejected", e.Key, st.number)
		case e.Entry.Rejected:
			f.rejected = true
		case f.acked == 0:
			f.acked = s.Now
		}
	}
	if e.Entry.Rejected {
		s.counts.RejectedTransactions++
	} else {
		s.counts.Transactions++
	}
}

// observeEffect adds an acknowledged put or add to the operations that must be linearizable, so that every read
// that starts after the transaction's response has to see it.
func (o *oracle) observeEffect(f *trackedRecord, version keyindex.Version, v *batch.View) {
	if f.change == nil || f.acked == 0 {
		return
	}
	op := &keyhistory.Op{User: f.writer, Key: f.key, Change: f.change, Began: f.sent, Ended: f.acked}
	op.Found, op.Version = true, version
	for _, sum := range v.Headers() {
		op.Sum, _ = strconv.ParseInt(string(sum), 10, 64)
	}
	o.ops = append(o.ops, op)
}

// unfinishedTransactions describes a state store that still has entries, or returns "" if all have drained.
func (s *sim) unfinishedTransactions() string {
	for _, st := range s.stores {
		if len(st.entries) > 0 {
			return fmt.Sprintf("state store %d has %d entries", st.number, len(st.entries))
		}
	}
	return ""
}
