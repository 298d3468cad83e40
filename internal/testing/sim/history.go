package sim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/testing/sim/keyhistory"
)

// progressTimeout is how long the cluster has to make progress after the fault phase.
const progressTimeout = 30 * time.Second

// finishRun stops the faults and waits until every client has had a new record acknowledged. It then stops the
// writes and waits for all readers and saved cursors to reach the end. Each wait is limited to progressTimeout.
// Finally it compares the log with the responses that clients received.
func (s *sim) finishRun() error {
	s.Logf("the faults are over")
	s.Calm = true
	s.Heal()
	for _, n := range s.nodes {
		n.Disk.Full, n.Disk.Failing, n.Disk.Hang = false, false, 0
		n.Resume()
	}
	s.oracle.goal = len(s.oracle.records)
	end := s.Now.Add(progressTimeout)
	for stopped := false; s.Now < end; {
		s.Run(s.Now.Add(250 * time.Millisecond))
		for _, n := range s.nodes {
			if !n.Up && !n.Lost {
				n.start()
			}
		}
		if !stopped && s.allClientsProgressed() {
			stopped = true
			s.stop()
			end = s.Now.Add(progressTimeout)
		}
		if stopped && s.quiescent() {
			s.oracle.history()
			return nil
		}
	}
	if s.majorityLost() {
		s.counts.Blocked++
		return nil
	}
	return fmt.Errorf("no progress within %v after the faults: %s", progressTimeout, s.describe())
}

// majorityLost reports whether an open segment lacks a majority of usable replicas. Such a range must stay
// blocked until an operator accepts the loss (R13), so the run cannot require progress.
//
// The simulation destroys a disk only if all existing segments keep their majority (see expendable). But a
// leader that still believes the lost store is alive may open a new segment just afterwards, with a replica on
// that store and another replica slot vacant.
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

// allClientsProgressed reports whether every writing client has received an acknowledgement for a record that
// it created after the fault phase.
func (s *sim) allClientsProgressed() bool {
	done := map[int]bool{}
	for _, f := range s.oracle.records[s.oracle.goal:] {
		if f.acked > 0 {
			done[f.writer] = true
		}
	}
	return len(done) == len(s.writers)+len(s.users)+len(s.stores)
}

// stop stops the creation of records and makes all readers catch up, including a new reader for each saved
// cursor.
func (s *sim) stop() {
	s.stopped = true
	for _, c := range s.oracle.savedCursors {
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

// quiescent reports whether no requests are pending, all readers are at the end and the cluster is idle.
func (s *sim) quiescent() bool { return s.pendingWork() == "" }

func (s *sim) pendingWork() string {
	for _, w := range s.writers {
		if slices.ContainsFunc(w.open, func(f *trackedRecord) bool { return !f.settled() }) || w.pending > 0 {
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
	return cmp.Or(s.unfinishedTransactions(), s.retrying(), s.unsettledVnode())
}

// underReplicated reports whether a segment of the range has a lost, damaged or lagging replica. The leader
// keeps retrying such a replica, so the range never becomes idle.
func (s *sim) underReplicated(id ident.RangeID) bool {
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

// retrying checks that an idle cluster does no work. It returns a description of a range that still has timers
// running, or whose replica wrongly believes that it is the leader, or "" if there is none.
func (s *sim) retrying() string {
	for _, n := range s.nodes {
		if !n.Up {
			continue
		}
		for _, p := range n.order {
			cr, ok := s.oracle.topic().Range(p.id)
			serves := p.core.State() == quorum.Serving
			if !p.core.Quiescent() && !s.underReplicated(p.id) || serves && ok && (cr.Open == nil || cr.Owner != n.owner()) {
				return fmt.Sprintf("n%d is not at rest in %v, which is %v there in epoch %d", n.Number, p.id, p.core.State(), p.core.Epoch())
			}
		}
	}
	return ""
}

// behind returns a description of a range that the reader has not read to its end, or "" if the reader has
// caught up.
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

// history scans the whole log in read order. It checks that every acknowledged record is present, that no
// record is duplicated, that no rejected record is present, and that the records of each key are in
// acknowledgement order (I1, I7).
func (o *oracle) history() {
	h := history{o: o, found: make([]bool, len(o.records)), keys: map[string]*keyOrder{}, numbers: map[string]producerSeq{}, values: keyhistory.New()}
	var list []*segmentState
	for _, k := range o.segments {
		if !k.sealed && k.end > k.open.Base {
			k.batches = o.copyOf(k, k.end)
		}
		if k.end > k.open.Base {
			list = append(list, k)
		}
	}
	slices.SortFunc(list, func(a, b *segmentState) int {
		return cmp.Or(cmp.Compare(a.rng, b.rng), cmp.Compare(a.open.Base, b.open.Base), cmp.Compare(a.open.ID, b.open.ID))
	})
	for _, k := range list {
		if k.batches == nil || o.has(k.open.ID) && o.copyOf(k, k.end) == nil {
			o.s.Fail("I1: no remaining store has %v up to %d", k.open.ID, k.end)
		}
		for _, b := range k.batches {
			h.batch(k, b.Bytes)
		}
	}
	for i, f := range o.records {
		if f.acked > 0 && !h.found[i] {
			o.s.Fail("I1: record %d of writer %d was acknowledged and is lost: %+v", i, f.writer, *f)
		}
	}
	expired, err := h.values.CheckLinearizable(o.ops)
	o.s.check(err)
	o.s.counts.Expired += expired
	o.checkGroups(h.values)
	o.checkCompacted(h.values)
	o.checkCatalogsAgree()
}

type history struct {
	o       *oracle
	found   []bool
	keys    map[string]*keyOrder
	numbers map[string]producerSeq
	values  *keyhistory.History
	reader  batch.Reader
}

// keyOrder tracks the most recently sent record of a key among those scanned so far.
type keyOrder struct {
	sent quorum.Instant // when that record was first sent
	by   *trackedRecord
}

// producerSeq is the last session and sequence number of a producer for one key.
type producerSeq struct{ session, sequence uint64 }

func (h *history) batch(k *segmentState, b []byte) {
	h.o.s.Must(h.reader.Reset(b))
	at := h.reader.Header()
	h.values.AdvanceClock(h.o.topic(), k.rng, at.AppendTime)
	for at.Kind != batch.Control && h.reader.Next() {
		v := h.reader.Record()
		if at.Kind == batch.Restated {
			h.o.s.check(h.values.AddCopy(at, v))
			continue
		}
		id := v.Sequence - 1 // a key operation may have no value, so its sequence number carries its ID
		if p, _ := h.reader.Producer(); p.Session == outbox.Session {
			id = effectID(v)
			h.o.observeEffect(h.o.records[id], keyindex.VersionOf(at, v), v)
		} else if v.Kind == batch.Value && p.ID[0] != userMark {
			id = binary.BigEndian.Uint64(v.Value)
		}
		f := h.o.records[id]
		h.record(k.rng, v.Offset, f)
		switch version := keyindex.VersionOf(at, v); {
		case f.change != nil:
			h.o.s.check(h.values.Add(f.change, version, v))
		case f.key != "":
			h.values.AddOther(f.key, version)
		}
	}
	h.o.s.Must(h.reader.Err())
}

func (h *history) record(rng ident.RangeID, at ident.Offset, f *trackedRecord) {
	switch {
	case h.found[f.id]:
		h.o.s.Fail("P: record %d of writer %d is in the log twice, again at %d of %v: %+v", f.id, f.writer, at, rng, *f)
	case f.rejected:
		h.o.s.Fail("record %d of writer %d was rejected but is in the log at %d of %v", f.id, f.writer, at, rng)
	}
	h.found[f.id] = true
	for next := f.id + 1; f.batch != 0 && next < uint64(len(h.o.records)) && h.o.records[next].batch == f.batch; next++ {
		if g := h.o.records[next]; h.found[next] && (g.key == f.key || g.foundIn == rng) {
			h.o.s.Fail("K7: operation %d of a batch is in the log after operation %d, at %d of %v", f.id, next, at, rng)
		}
	}
	f.foundIn = rng
	if f.key == "" {
		return
	}
	l := h.keys[f.key]
	if l == nil {
		l = &keyOrder{}
		h.keys[f.key] = l
	}
	if f.acked > 0 && f.acked < l.sent {
		h.o.s.Fail("I7: record %d of %s was acknowledged before record %d was sent, but follows it in the log", f.id, f.key, l.by.id)
	}
	if f.sent > l.sent {
		l.sent, l.by = f.sent, f
	}
	if f.session == 0 {
		return
	}
	name := fmt.Sprint(f.writer, f.key)
	now, was := producerSeq{f.session, f.sequence}, h.numbers[name]
	if now.session < was.session || now.session == was.session && now.sequence <= was.sequence {
		h.o.s.Fail("P: %s of writer %d has sequence %d of session %d after %d of session %d, at %d of %v",
			f.key, f.writer, now.sequence, now.session, was.sequence, was.session, at, rng)
	}
	h.numbers[name] = now
}

// check fails the run if err is not nil.
func (s *sim) check(err error) {
	if err != nil {
		s.Fail("%v", err)
	}
}

// describe summarizes the cluster's state for a run that made no progress.
func (s *sim) describe() string {
	out := s.pendingWork()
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
			if st := p.core.State(); st != quorum.Idle && st != quorum.Ended || p.HasQueued() {
				out += fmt.Sprintf(" %v %v serves %v busy %v ended %v", p.id, st, p.Serves(), p.Busy(), p.Ended())
			}
		}
	}
	return out
}

func numbersOf(stores []ident.StoreID) (list []int) { return names(stores) }
