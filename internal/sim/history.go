package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/internal/sim/keyhistory"
)

// bound is how long the cluster may take to make progress after the faults.
const bound = 30 * time.Second

// settle ends the faults and waits, within a bound, until every writer has appended
// something new and all readers and cursors have come to the end. Then the log is
// compared with what the clients know.
func (s *sim) settle() error {
	s.Logf("the faults are over")
	s.Calm = true
	s.Heal()
	for _, n := range s.nodes {
		n.Disk.Full, n.Disk.Failing, n.Disk.Hang = false, false, 0
		n.Resume()
	}
	s.oracle.goal = len(s.oracle.facts)
	end := s.Now.Add(bound)
	for stopped := false; s.Now < end; {
		s.Run(s.Now.Add(250 * time.Millisecond))
		for _, n := range s.nodes {
			if !n.Up && !n.Lost {
				n.start()
			}
		}
		if !stopped && s.fresh() {
			stopped = true
			s.stop()
			end = s.Now.Add(bound)
		}
		if stopped && s.read() {
			s.oracle.history()
			return nil
		}
	}
	if s.majorityLost() {
		s.counts.Blocked++
		return nil
	}
	return fmt.Errorf("no progress within %v after the faults: %s", bound, s.describe())
}

// majorityLost reports whether an open segment has no majority of usable replicas. Such a range is meant to
// stay blocked until an operator accepts the loss (R13), so no progress can be demanded.
//
// expendable prevents this for the segments that exist when a disk is lost. It cannot for a segment that is
// opened just afterwards with a vacant slot, by a leader that still takes the lost store for alive.
func (s *sim) majorityLost() bool {
	t := s.oracle.topic()
	return t != nil && slices.ContainsFunc(t.Ranges, func(cr *catalog.Range) bool {
		if cr.Open == nil {
			return false
		}
		usable, lost := 0, 0
		for _, id := range cr.Open.Replicas {
			switch {
			case id.IsZero():
			case s.nodeOf(id).Lost:
				lost++
			default:
				usable++
			}
		}
		return lost > 0 && usable <= len(cr.Open.Replicas)/2
	})
}

// fresh says whether each writer had a record acknowledged that it made after the
// faults.
func (s *sim) fresh() bool {
	done := map[int]bool{}
	for _, f := range s.oracle.facts[s.oracle.goal:] {
		if f.acked > 0 {
			done[f.writer] = true
		}
	}
	return len(done) == len(s.writers)+len(s.users)
}

// stop has the writers make nothing new, and all cursors that are left read on.
func (s *sim) stop() {
	s.stopped = true
	for _, c := range s.oracle.issues {
		s.counts.Resumed++
		s.newReader(&c)
	}
	for _, r := range s.readers {
		s.Every(10*time.Millisecond, 30*time.Millisecond, func() {
			if r.behind() != "" {
				r.fetch()
			}
		})
	}
}

// read says whether nothing is open, and all readers are at the end.
func (s *sim) read() bool { return s.unread() == "" }

func (s *sim) unread() string {
	for _, w := range s.writers {
		if slices.ContainsFunc(w.open, func(f *fact) bool { return !f.settled() }) || w.pending > 0 {
			return fmt.Sprintf("writer %d waits", w.number)
		}
	}
	for _, u := range s.users {
		if u.op != nil {
			return fmt.Sprintf("user %d waits", u.number)
		}
	}
	for _, r := range s.readers {
		if what := r.behind(); what != "" {
			return what
		}
	}
	return cmp.Or(s.retrying(), s.unsettledVnode())
}

// crippled says whether a segment of a range is not on all of its stores: one of them is
// gone, or nobody has brought it there yet. Its leader does not give that up.
func (s *sim) crippled(id ident.RangeID) bool {
	for _, k := range s.oracle.segments {
		if k.rng == id && slices.ContainsFunc(k.open.Replicas, func(id ident.StoreID) bool {
			if id.IsZero() {
				return false
			}
			n := s.nodeOf(id)
			g := n.Disk.Copy(k.open.ID)
			return n.Lost || n.bad || g != nil && g.Tail.End < k.end
		}) {
			return true
		}
	}
	return false
}

// retrying names a part in a range for which time still counts, or that takes itself for
// the leader and is not: an idle range costs nothing.
func (s *sim) retrying() string {
	for _, n := range s.nodes {
		if !n.Up {
			continue
		}
		for _, p := range n.order {
			cr, ok := s.oracle.topic().Range(p.id)
			serves := p.core.State() == quorum.Serving
			if !p.core.Resting() && !s.crippled(p.id) || serves && ok && (cr.Open == nil || cr.Owner != n.owner()) {
				return fmt.Sprintf("n%d is not at rest in %v, which is %v there in epoch %d", n.Number, p.id, p.core.State(), p.core.Epoch())
			}
		}
	}
	return ""
}

// behind says what a reader has not read, if there is anything.
func (r *reader) behind() string {
	o := r.s.oracle
	for _, cr := range o.topic().Ranges {
		end := cr.End()
		if cr.Open != nil {
			end = o.segments[cr.Open.ID].end
		}
		if r.at[cr.ID] < end && end > cr.Start {
			return fmt.Sprintf("reader %d is at %d of %v, which ends at %d", r.number, r.at[cr.ID], cr.ID, end)
		}
	}
	return ""
}

// history goes over the log in the order in which it is read: each record that was
// acknowledged is there once, none is there twice, none that was refused, and those of
// a key stand in the order in which they were acknowledged (I1, I7).
func (o *oracle) history() {
	h := history{o: o, found: make([]bool, len(o.facts)), keys: map[string]*line{}, numbers: map[string]number{}, values: keyhistory.New()}
	var list []*known
	for _, k := range o.segments {
		if !k.sealed && k.end > k.open.Base {
			k.batches = o.copyOf(k, k.end)
		}
		if k.end > k.open.Base {
			list = append(list, k)
		}
	}
	slices.SortFunc(list, func(a, b *known) int {
		return cmp.Or(cmp.Compare(a.rng, b.rng), cmp.Compare(a.open.Base, b.open.Base), cmp.Compare(a.open.ID, b.open.ID))
	})
	for _, k := range list {
		if k.batches == nil || o.has(k.open.ID) && o.copyOf(k, k.end) == nil {
			o.s.Fail("I1: no store that is left has %v up to %d", k.open.ID, k.end)
		}
		for _, b := range k.batches {
			h.batch(k, b.Bytes)
		}
	}
	for i, f := range o.facts {
		if f.acked > 0 && !h.found[i] {
			o.s.Fail("I1: record %d of writer %d was acknowledged and is lost: %+v", i, f.writer, *f)
		}
	}
	expired, err := h.values.Judge(o.ops)
	o.s.check(err)
	o.s.counts.Expired += expired
	o.remains(h.values)
	o.agree()
}

type history struct {
	o       *oracle
	found   []bool
	keys    map[string]*line
	numbers map[string]number
	values  *keyhistory.History
	reader  batch.Reader
}

// line is what stands in the log of one key so far.
type line struct {
	sent quorum.Instant // the latest first sending
	by   *fact
}

// number is the last one of a producer in a key.
type number struct{ session, sequence uint64 }

func (h *history) batch(k *known, b []byte) {
	h.o.s.Must(h.reader.Reset(b))
	at := h.reader.Header()
	h.values.Pass(h.o.topic(), k.rng, at.AppendTime)
	for at.Kind != batch.Control && h.reader.Next() {
		v := h.reader.Record()
		if at.Kind == batch.Restated {
			h.o.s.check(h.values.AddCopy(at, v))
			continue
		}
		id := v.Sequence - 1 // of a user's change, which may have no value
		if v.Kind == batch.Value {
			id = binary.BigEndian.Uint64(v.Value)
		}
		f := h.o.facts[id]
		h.record(k.rng, v.Offset, f)
		switch version := keytable.VersionOf(at, v); {
		case f.change != nil:
			h.o.s.check(h.values.Add(f.change, version, v))
		case f.key != "":
			h.values.AddOther(f.key, version)
		}
	}
	h.o.s.Must(h.reader.Err())
}

func (h *history) record(rng ident.RangeID, at ident.Offset, f *fact) {
	switch {
	case h.found[f.id]:
		h.o.s.Fail("P: record %d of writer %d is in the log twice, again at %d of %v: %+v", f.id, f.writer, at, rng, *f)
	case f.never:
		h.o.s.Fail("record %d of writer %d was refused and is in the log at %d of %v", f.id, f.writer, at, rng)
	}
	h.found[f.id] = true
	if f.key == "" {
		return
	}
	l := h.keys[f.key]
	if l == nil {
		l = &line{}
		h.keys[f.key] = l
	}
	if f.acked > 0 && f.acked < l.sent {
		h.o.s.Fail("I7: record %d of %s was acknowledged before record %d was sent, and stands behind it", f.id, f.key, l.by.id)
	}
	if f.sent > l.sent {
		l.sent, l.by = f.sent, f
	}
	if f.session == 0 {
		return
	}
	name := fmt.Sprint(f.writer, f.key)
	now, was := number{f.session, f.sequence}, h.numbers[name]
	if now.session < was.session || now.session == was.session && now.sequence <= was.sequence {
		h.o.s.Fail("P: %s of writer %d has %d of session %d behind %d of session %d, at %d of %v",
			f.key, f.writer, now.sequence, now.session, was.sequence, was.session, at, rng)
	}
	h.numbers[name] = now
}

// check stops the run at a broken promise.
func (s *sim) check(err error) {
	if err != nil {
		s.Fail("%v", err)
	}
}

// describe says how things stand, for a run that does not come to its end.
func (s *sim) describe() string {
	out := s.unread()
	for _, w := range s.writers {
		if n := len(w.unsettled(keyspace.Full())); n > 0 || w.pending > 0 {
			out += fmt.Sprintf("; w%d has %d open, %d pending, session %d", w.number, n, w.pending, w.session)
		}
	}
	if t := s.oracle.topic(); t != nil {
		for _, cr := range t.Ranges {
			if cr.Open != nil {
				out += fmt.Sprintf("; %v %v epoch %d of n%d on %v", cr.ID, cr.Open.ID, cr.Epoch, cr.Owner.Store[0]-1, numbersOf(cr.Open.Replicas))
			}
		}
	}
	for _, n := range s.nodes {
		if n.Lost {
			continue
		}
		out += fmt.Sprintf("; n%d leads %v by n%d index %d", n.Number, n.control.Leading(catalog.Root), int(n.control.Leader(catalog.Root)[0])-1, n.control.Catalog.Index(catalog.Root))
		for _, p := range n.order {
			if st := p.core.State(); st != quorum.Idle && st != quorum.Ended || p.Waits() {
				out += fmt.Sprintf(" %v %v serves %v busy %v ended %v", p.id, st, p.Serves(), p.Busy(), p.Ended())
			}
		}
	}
	return out
}

func numbersOf(stores []ident.StoreID) (list []int) { return names(stores) }
