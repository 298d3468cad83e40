package sim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
	"github.com/quirelog/quire/internal/testing/sim/plane"
)

// trackedRecord is a record that a client created, with the client's knowledge of its outcome.
type trackedRecord struct {
	id        uint64
	writer    int
	session   uint64 // zero for a non-idempotent writer
	sequence  uint64
	batch     uint64        // identifies the ordered batch of key operations that it belongs to, or zero
	foundIn   ident.RangeID // the range whose log has the record, once the history is checked
	key       string
	at        ident.Position
	sent      quorum.Instant // time of the first send, or zero
	tried     quorum.Instant
	acked     quorum.Instant     // time at which the acknowledgement arrived, or zero
	abandoned bool               // the client stopped retrying; the record may be in the log
	rejected  bool               // rejected, so the record must not be in the log
	change    *keyhistory.Change // set for a write to a cache or counter
}

func (f *trackedRecord) settled() bool { return f.acked > 0 || f.abandoned }

// writer is a producer. An idempotent writer retries its records until they are acknowledged. A plain writer
// sends each record once.
type writer struct {
	s       *sim
	number  int
	id      batch.ProducerID
	session uint64
	opening bool
	next    uint64 // last sequence number assigned
	open    []*trackedRecord
	// view is the client's possibly stale list of key ranges. They cover the keyspace without overlap.
	view    []keyspace.KeyRange
	builder *batch.Builder
	pending int
}

const keys = 12

func keyOf(i int) string { return fmt.Sprintf("key %d", i) }

func (s *sim) newWriter(plain bool) {
	w := &writer{s: s, number: len(s.writers), builder: batch.NewBuilder(batch.Options{}), view: []keyspace.KeyRange{keyspace.Full()}}
	s.writers = append(s.writers, w)
	pace := s.Between(10*time.Millisecond, 60*time.Millisecond)
	if plain {
		s.Every(pace/2, 2*pace, w.appendPlain)
		return
	}
	w.id = producers.NamedID([16]byte{byte(w.number + 1)})
	if s.Chance(2) {
		w.id = producers.RandomID(w.id)
	}
	s.Every(pace/2, 2*pace, w.appendIdempotent)
}

func (w *writer) make(key string) *trackedRecord {
	o := w.s.oracle
	f := &trackedRecord{id: uint64(len(o.records)), writer: w.number, session: w.session, key: key}
	o.records = append(o.records, f)
	return f
}

func valueOf(f *trackedRecord) []byte { return binary.BigEndian.AppendUint64(nil, f.id) }

// appendPlain sends a batch of records with one key, without retries.
func (w *writer) appendPlain() {
	s := w.s
	if w.pending > 6 || s.stopped || s.oracle.topic() == nil {
		return
	}
	key := keyOf(s.Rand.IntN(keys))
	var facts []*trackedRecord
	for range 1 + s.Rand.IntN(3) {
		f := w.make(key)
		f.sent = s.Now
		facts = append(facts, f)
		s.Must(w.builder.Add(&batch.Record{Key: []byte(key), Value: valueOf(f), Time: 1}))
	}
	q := &request{id: facts[0].id, batch: w.builder.Finish()}
	w.pending++
	over := false
	done := func(r reply) {
		if over {
			return
		}
		over = true
		w.pending--
		s.oracle.countReply(r.code)
		for _, f := range facts {
			switch r.code {
			case appended:
				f.acked = s.Now
			case refused:
				f.rejected = true
			}
		}
	}
	q.answer = func(r reply) { s.SendResponse(func() { done(r) }) }
	n := s.randomMember()
	if n == nil {
		done(reply{code: refused})
		return
	}
	s.SendRequest(n.Machine, func() { n.produce(q) })
	s.After(15*time.Second, func() { done(reply{code: unknown}) })
}

// appendIdempotent creates new records and sends or retries some of the unacknowledged ones.
func (w *writer) appendIdempotent() {
	s := w.s
	switch {
	case s.oracle.topic() == nil:
		return
	case w.session == 0 || !s.Calm && s.Chance(2000):
		w.openSession()
		return
	}
	if len(w.open) < 60 && !s.stopped {
		for range s.Rand.IntN(4) {
			w.produce()
		}
	}
	if !s.Calm && s.Chance(200) {
		for _, f := range w.open { // abandon some of the unacknowledged records
			f.abandoned = f.abandoned || f.acked == 0 && s.Chance(2)
		}
	}
	first := s.Rand.IntN(len(w.view))
	for i := range w.view {
		if w.send(w.view[(first+i)%len(w.view)]) && s.Chance(2) {
			return
		}
	}
}

func (w *writer) produce() {
	s := w.s
	w.next += []uint64{1, 1, 1, 2, 700}[s.Rand.IntN(5)]
	key := ""
	if s.cfg.Type == catalog.Cache || s.Rand.IntN(5) > 0 {
		key = keyOf(s.Rand.IntN(keys))
	}
	f := w.make(key)
	if f.sequence = w.next; key != "" {
		f.at = keyspace.PositionOf([]byte(key))
	} else {
		f.at = producers.KeylessPosition(w.id, w.session, w.next)
	}
	w.open = append(w.open, f)
}

// openSession requests a new session from the catalog. When it starts, unacknowledged records are abandoned.
func (w *writer) openSession() {
	s := w.s
	n := s.randomMember()
	if w.opening || n == nil {
		return
	}
	w.opening = true
	s.After(5*time.Second, func() { w.opening = false })
	s.SendRequest(n.Machine, func() {
		t := n.topic()
		if t == nil {
			return
		}
		n.control.Propose(catalog.OpenSession{Topic: t.ID, Sessions: t.Sessions}, func(o plane.Outcome) {
			if !o.Known || o.Err != nil || o.Result.Repeated {
				return
			}
			session := o.Result.Topic.Sessions
			s.SendResponse(func() { w.begin(session) })
		})
	})
}

func (w *writer) begin(session uint64) {
	if session <= w.session {
		return
	}
	if w.s.rule == ruleSession {
		session = 1
	}
	w.s.Logf("w%d: begins session %d", w.number, session)
	w.s.counts.Sessions++
	w.session, w.opening = session, false
	for _, f := range w.open {
		f.abandoned = f.acked == 0
	}
	if w.open = nil; w.s.Chance(2) || w.s.rule == ruleSession {
		w.next = 0
	}
}

// unsettled returns the records in keyRange that are neither acknowledged nor abandoned.
func (w *writer) unsettled(keyRange keyspace.KeyRange) (open []*trackedRecord) {
	for _, f := range w.open {
		if keyRange.Contains(f.at) && !f.settled() {
			open = append(open, f)
		}
	}
	return open
}

// prev returns the sequence number that a batch declares as its predecessor, so that the leader can detect a
// missing batch. That is the highest unacknowledged sequence number in the key range that precedes the batch.
// Abandoned records count too, because they may still arrive. The result is at least the floor argument, the
// sequence number up to which the writer has no records outstanding.
func (w *writer) prev(keyRange keyspace.KeyRange, floor, first uint64) uint64 {
	prev := floor
	for _, f := range w.open {
		if keyRange.Contains(f.at) && f.acked == 0 && f.sequence < first && !(f.abandoned && w.s.rule == rulePrev) {
			prev = max(prev, f.sequence)
		}
	}
	return prev
}

// send sends a batch of the key range's records that are new or due for a retry, and reports whether there were
// any. A batch stops before the sequence number of a record that the writer gave up on, unless the writer has
// already told the leader not to expect that number.
func (w *writer) send(keyRange keyspace.KeyRange) bool {
	s := w.s
	for len(w.open) > 0 && w.open[0].settled() {
		w.open = w.open[1:]
	}
	open := w.unsettled(keyRange)
	if len(open) == 0 {
		return false
	}
	due := func(f *trackedRecord) bool { return f.tried == 0 || s.Now >= f.tried.Add(700*time.Millisecond) }
	i := slices.IndexFunc(open, due)
	if i < 0 {
		return false
	}
	h := batch.Producer{ID: w.id, Session: w.session, KeyRange: keyRange, Floor: open[0].sequence - 1}
	list := open[i:min(i+1+s.Rand.IntN(6), len(open))]
	for k := 1; k < len(list); k++ {
		if !due(list[k]) || w.prev(keyRange, h.Floor, list[k].sequence) > list[k-1].sequence {
			list = list[:k]
		}
	}
	h.First = list[0].sequence
	if s.rule == ruleFloor {
		h.Floor = h.First - 1
	}
	h.Prev = w.prev(keyRange, h.Floor, h.First)
	w.ship(&h, slices.Clone(list))
	return true
}

func (w *writer) ship(h *batch.Producer, list []*trackedRecord) {
	s := w.s
	q := &request{id: list[0].id}
	w.builder.Reset(batch.Options{Producer: h})
	for _, f := range list {
		if f.tried = s.Now; f.sent == 0 {
			f.sent = s.Now
		}
		r := batch.Record{Value: valueOf(f), Sequence: f.sequence, Time: 1}
		if f.key != "" {
			r.Key = []byte(f.key)
		}
		s.Must(w.builder.Add(&r))
	}
	q.batch = w.builder.Finish()
	q.answer = func(r reply) {
		s.Logf("w%d: request %d is %v", w.number, q.id, r.code)
		s.SendResponse(func() { w.onResponse(h.Session, list, r) })
	}
	s.Logf("w%d: sends request %d: session %d first %d prev %d floor %d, %d records of %v", w.number, q.id, h.Session, h.First, h.Prev, h.Floor, len(list), h.KeyRange)
	if n := s.randomMember(); n != nil {
		s.SendRequest(n.Machine, func() { n.produce(q) })
	}
}

func (w *writer) onResponse(session uint64, list []*trackedRecord, r reply) {
	s := w.s
	s.oracle.countReply(r.code)
	for _, f := range list {
		switch {
		case r.code == appended, r.code == repeated, r.code == partial && slices.Contains(r.known, f.sequence):
			if f.acked == 0 && !f.abandoned {
				f.acked = s.Now
			}
		case r.code == order:
			f.tried = s.Now.Add(-600 * time.Millisecond)
		default:
			f.tried = s.Now.Add(-s.Between(500*time.Millisecond, 700*time.Millisecond))
		}
	}
	switch {
	case session != w.session:
	case r.code == moved, r.code == order:
		w.refresh()
	case r.code == fencedOff:
		s.Fail("P: session %d of producer %d was fenced although it is the newest", session, w.number)
	}
}

// refresh updates the writer's view of the key ranges. After a merge, the writer keeps the old boundaries until
// the range has no outstanding records.
func (w *writer) refresh() {
	n := w.s.randomMember()
	if n == nil || n.topic() == nil {
		return
	}
	var view []keyspace.KeyRange
	for _, cr := range n.topic().Ranges {
		switch {
		case cr.Sealed():
		case len(w.unsettled(cr.KeyRange)) == 0:
			view = append(view, cr.KeyRange)
		default:
			for _, b := range w.view {
				if both, some := b.Intersect(cr.KeyRange); some {
					view = append(view, both)
				}
			}
		}
	}
	slices.SortFunc(view, func(a, b keyspace.KeyRange) int {
		if a.First < b.First {
			return -1
		}
		return 1
	})
	w.view = view
}
