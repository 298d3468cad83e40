package producers

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/status"
)

// world models a topic and its clients. It keeps a plain list of all appended records, against which the
// states' decisions are checked.
type world struct {
	t            *rapid.T
	activeRanges []*activeRange // sorted by key range
	next         ident.RangeID
	now          ident.Timestamp
	logged       []loggedRecord
	clients      []*client
	packets      []packet
	// waited is the maximum age of a packet in flight.
	waited time.Duration
}

// loggedRecord is a record in the log.
type loggedRecord struct {
	id       batch.ProducerID
	session  uint64
	sequence uint64
	position ident.Position
	place    Place
}

// activeRange is a range that accepts records. Its log starts with a snapshot.
type activeRange struct {
	id       ident.RangeID
	keyRange keyspace.KeyRange
	state    *State
	log      [][]byte
	bases    []ident.Offset // first offset of each batch in log
	end      ident.Offset
	commit   ident.Offset
	head     ident.Offset // end of the snapshot
	waiting  []answer
}

// answer is an acknowledgement that is sent once the log is committed up to offset at.
type answer struct {
	at      ident.Offset
	id      batch.ProducerID
	session uint64
	records []Record
}

// packet is a batch in flight.
type packet struct {
	h       batch.Producer
	records []Record
	bytes   []byte
}

func newWorld(t *rapid.T) *world {
	w := &world{t: t, now: t0, next: 1}
	w.add(New(w.next, keyspace.Full()))
	for _, id := range []batch.ProducerID{NamedID([16]byte{1}), NamedID([16]byte{2}), RandomID([16]byte{3})} {
		w.clients = append(w.clients, &client{id: id, session: 1, view: w.keyRanges()})
	}
	return w
}

// add creates an active range whose log starts with a snapshot of s.
func (w *world) add(s *State) {
	w.t.Logf("%v has %v", w.next, s.keyRange)
	w.next++
	l := &activeRange{id: s.id, keyRange: s.keyRange, state: s}
	w.activeRanges = append(w.activeRanges, l)
	slices.SortFunc(w.activeRanges, func(a, b *activeRange) int { return bytes.Compare(order(a.keyRange), order(b.keyRange)) })
	w.roll(l)
}

func order(b keyspace.KeyRange) []byte { return fmt.Appendf(nil, "%016x", uint64(b.First)) }

func (w *world) keyRanges() (keyRanges []keyspace.KeyRange) {
	for _, l := range w.activeRanges {
		keyRanges = append(keyRanges, l.keyRange)
	}
	return keyRanges
}

func (w *world) activeRangeOf(at ident.Position) *activeRange {
	i := slices.IndexFunc(w.activeRanges, func(l *activeRange) bool { return l.keyRange.Contains(at) })
	return w.activeRanges[i]
}

// store stamps a batch and appends it to a range's log.
func (w *world) store(l *activeRange, b []byte) {
	b = bytes.Clone(b)
	batch.Stamp{Epoch: ident.Epoch(l.id), Base: l.end, AppendTime: w.now}.Apply(b)
	h, err := batch.Check(b)
	if err != nil {
		w.t.Fatal(err)
	}
	l.log, l.bases = append(l.log, b), append(l.bases, l.end)
	l.end += ident.Offset(h.Count)
}

// roll replaces a range's log with a new one that starts with a snapshot.
func (w *world) roll(l *activeRange) {
	l.log, l.bases = nil, nil
	b := batch.NewBuilder(batch.Options{Kind: batch.Control})
	for r := range l.state.Snapshot(w.now) {
		if err := b.Add(&r); err != nil {
			w.t.Fatal(err)
		}
		w.store(l, b.Finish())
	}
	w.commitTo(l, l.end)
	l.head = l.end
}

// restart rebuilds a range's state from its log.
func (w *world) restart(l *activeRange) {
	w.t.Logf("%v is folded", l.id)
	s := New(l.id, l.keyRange)
	for _, b := range l.log {
		if err := s.Replay(b); err != nil {
			w.t.Fatal(err)
		}
	}
	if !s.Complete() {
		w.t.Fatal("the state is not complete")
	}
	l.state = s
}

// commitTo commits a range's log up to an offset and sends the acknowledgements that waited for it, losing
// some.
func (w *world) commitTo(l *activeRange, at ident.Offset) {
	l.commit = at
	l.waiting = slices.DeleteFunc(l.waiting, func(a answer) bool {
		if a.at > at {
			return false
		}
		if rapid.IntRange(0, 3).Draw(w.t, "answer lost") > 0 {
			w.client(a.id).acked(a.session, a.records)
		}
		return true
	})
}

// truncate removes the uncommitted batches from index at on.
func (w *world) truncate(l *activeRange, at int) {
	from := l.bases[at]
	w.t.Logf("%v loses what is at %d and behind", l.id, from)
	l.state.Discard(from)
	l.log, l.bases, l.end = l.log[:at], l.bases[:at], from
	l.waiting = slices.DeleteFunc(l.waiting, func(a answer) bool { return a.at > from })
	w.logged = slices.DeleteFunc(w.logged, func(f loggedRecord) bool { return f.place.Range == l.id && f.place.Offset >= from })
}

// settleTail simulates a seal: it may truncate some uncommitted batches, and commits the rest.
func (w *world) settleTail(l *activeRange) {
	for i, base := range l.bases {
		if base >= l.commit && rapid.Bool().Draw(w.t, "lost") {
			w.truncate(l, i)
			break
		}
	}
	w.commitTo(l, l.end)
}

func (w *world) client(id batch.ProducerID) *client {
	i := slices.IndexFunc(w.clients, func(c *client) bool { return c.id == id })
	return w.clients[i]
}

// deliver passes a packet to its range and checks the decision.
func (w *world) deliver(p packet) {
	c := w.client(p.h.ID)
	l := w.activeRangeOf(p.records[0].Position)
	for _, r := range p.records {
		if !l.keyRange.Contains(r.Position) {
			c.refresh(w)
			return
		}
	}
	v := l.state.Evaluate(&p.h, p.records, w.now)
	w.t.Logf("%x/%d to %v: %v, floor %d, prev %d, key range %v: %s",
		p.h.ID[:1], p.h.Session, l.id, p.records, p.h.Floor, p.h.Prev, p.h.KeyRange, v.word())
	w.checkResults(&p, &v)
	switch status.CodeOf(errorOf(&v)) {
	default:
		w.t.Fatal(v.Err)
	case "":
		if v.Decision == Append {
			w.append(l, &p)
			l.waiting = append(l.waiting, answer{l.end, p.h.ID, p.h.Session, p.records})
			return
		}
		w.acknowledge(l, &p, v.Results)
	case status.PartialDuplicate:
		w.acknowledge(l, &p, v.Results)
	case status.ProducerFenced:
		if c.session <= p.h.Session {
			w.t.Fatalf("session %d was fenced without a newer session", p.h.Session)
		}
	case status.OutOfOrder:
		c.refresh(w)
	}
}

func errorOf(v *Evaluation) error {
	if v.Err == nil {
		return nil
	}
	return v.Err
}

// acknowledge queues an acknowledgement of the packet's records that are in the log.
func (w *world) acknowledge(l *activeRange, p *packet, results []Result) {
	var known []Record
	for i, r := range results {
		if r.Status == Appended {
			known = append(known, p.records[i])
		}
	}
	l.waiting = append(l.waiting, answer{l.end, p.h.ID, p.h.Session, known})
	w.commitTo(l, l.commit)
}

// findLogged returns a record from the list of appended records, or nil.
func (w *world) findLogged(id batch.ProducerID, session, sequence uint64) *loggedRecord {
	for i := range w.logged {
		if f := &w.logged[i]; f.id == id && f.session == session && f.sequence == sequence {
			return f
		}
	}
	return nil
}

// checkResults checks an evaluation's results against the list of appended records.
func (w *world) checkResults(p *packet, v *Evaluation) {
	for i, r := range v.Results {
		q := p.records[i].Sequence
		f := w.findLogged(p.h.ID, p.h.Session, q)
		switch {
		case r.Status == Appended && (f == nil || f.place != r.Place):
			w.t.Fatalf("sequence %d is reported at %+v but is at %+v", q, r.Place, f)
		case r.Status == NotKnown && f != nil:
			w.t.Fatalf("sequence %d is reported as unknown but is at %+v", q, f.place)
		case r.Status == BelowFloor && !w.client(p.h.ID).hasSettled(p.h.Session, q):
			w.t.Fatalf("sequence %d is reported below the floor but is still outstanding", q)
		}
	}
}

// append appends a packet, checking that each sequence number is new and is the highest so far at its position.
func (w *world) append(l *activeRange, p *packet) {
	for i, r := range p.records {
		for _, f := range w.logged {
			if f.id != p.h.ID || f.session != p.h.Session {
				continue
			}
			if f.sequence == r.Sequence {
				w.t.Fatalf("sequence %d is appended twice", r.Sequence)
			}
			if f.position == r.Position && f.sequence > r.Sequence {
				w.t.Fatalf("sequence %d was appended after %d", r.Sequence, f.sequence)
			}
		}
		w.logged = append(w.logged, loggedRecord{
			p.h.ID, p.h.Session, r.Sequence, r.Position,
			Place{l.id, ident.Epoch(l.id), l.end + ident.Offset(i), w.now, r.Sum},
		})
	}
	if err := l.state.Accept(&p.h, p.records, ident.Epoch(l.id), l.end, w.now); err != nil {
		w.t.Fatal(err)
	}
	w.store(l, p.bytes)
}
