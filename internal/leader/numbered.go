package leader

import (
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/producers"
	"github.com/quirelog/quire/internal/reading/keytable"
	"github.com/quirelog/quire/status"
)

// numbered is what a range has to know of a batch with a producer's sequences.
type numbered struct {
	fields  batch.Producer
	records []producers.Record
	// write is the memory of a change of a key.
	write KeyWrite
}

// numberedMemory keeps the memory of batches that have been judged.
var numberedMemory = sync.Pool{New: func() any { return new(numbered) }}

// numberedBytes is what a record of a numbered batch takes while it waits.
const numberedBytes = 16

// release gives back the memory of a batch that has been judged.
func (n *numbered) release() {
	if n != nil {
		n.write = KeyWrite{}
		numberedMemory.Put(n)
	}
}

// number has the checks of a batch, which go over its records, note their
// sequences and positions. The batch is not checked yet. Every record has a
// position, so the span is that of all of them.
func (a *Append) number(limits *batch.Limits) error {
	fields, err := batch.ProducerOf(a.Batch)
	if err != nil {
		return err
	}
	n := numberedMemory.Get().(*numbered)
	n.fields, n.records = fields, n.records[:0]
	limits.Span = nil
	limits.Each = func(v *batch.View) {
		r := producers.RecordOf(&n.fields, v)
		n.records = append(n.records, r)
		a.Span = a.Span.With(r.Position)
		a.note(v)
	}
	a.numbered = n
	return nil
}

// NumberOf makes the identity of a write that has no order among others: all sequences up to
// floor have an outcome, or are given up.
func NumberOf(id [16]byte, session, sequence, floor uint64) *batch.Producer {
	return &batch.Producer{ID: id, Session: session, First: sequence, Floor: floor, Prev: floor, KeyRange: keyspace.Full()}
}

// numbered is what the range has to know to recognize a write that has a number, with a copy of the write.
func (w *KeyWrite) numbered(at ident.Position) *numbered {
	n := numberedMemory.Get().(*numbered)
	n.fields, n.write = *w.Number, *w
	n.write.Number = &n.fields
	n.records = append(n.records[:0], producers.Record{Sequence: w.Number.First, Position: at})
	return n
}

// Refusal is an error of an append that tells the producer more than its code.
type Refusal struct {
	// Err has code and message.
	Err *status.Error
	// Cuts, with range_moved, are where to cut as in Result.
	Cuts []ident.Position
	// Appended, with partial_duplicate, are the sequences of the batch that are
	// in the log or settled.
	Appended []uint64
}

// AsRefusal finds a refusal that has more to say than its code, or nil.
func AsRefusal(err error) *Refusal {
	var r *Refusal
	_ = errors.As(err, &r)
	return r
}

func (r *Refusal) Error() string { return r.Err.Error() }

func (r *Refusal) Unwrap() error { return r.Err }

// moved refuses a batch whose producer has to encode it again.
func moved(t *catalog.Topic) *Refusal {
	return &Refusal{
		Err:  status.New(status.RangeMoved, "the records of the batch belong to several ranges; its producer has to cut it"),
		Cuts: Cuts(t),
	}
}

// judge answers a batch with a producer's sequences, unless it is to be appended
// at log time at. An answer rests on what is in the log so far, so it is given
// when that is committed (I13).
func (r *Range) judge(a *Append, at ident.Timestamp) (answered bool) {
	v := r.producers.Judge(&a.numbered.fields, a.numbered.records, at)
	p := pending{a: *a}
	switch {
	case v.Decision == producers.Append, r.overlooks(&v):
		return false
	case v.Decision == producers.Duplicate:
		p.res.Repeated, p.res.ShortWindow = true, r.shortWindow(a, at)
		for i := range v.Results {
			place := &v.Results[i].Place
			p.res.AppendTime = max(p.res.AppendTime, place.AppendTime)
			p.res.Version = keytable.Version{Epoch: place.Epoch, Offset: place.Offset}
			p.res.Sum = place.Sum
			if v.Results[i].Known == producers.Settled && a.Write != nil && a.Write.Change == KeyAdd {
				p.res.Sum, _ = r.keys.Counter.Sum(a.Write.Key, 0) // that after the add is forgotten
			}
		}
	default:
		p.err = r.refusal(a, &v)
	}
	r.rest(p, ruleEarlyAnswer)
	return true
}

// refusal is the error of a verdict.
func (r *Range) refusal(a *Append, v *producers.Verdict) error {
	switch v.Err.Code {
	case status.LimitReached:
		r.cfg.World.Limit("producers")
	case status.PartialDuplicate:
		refusal := &Refusal{Err: v.Err}
		for i, known := range v.Results {
			if known.Known != producers.NotKnown {
				refusal.Appended = append(refusal.Appended, a.numbered.records[i].Sequence)
			}
		}
		return refusal
	case status.OutOfOrder:
		// The record before may be in another range, of which the producer has not
		// heard.
		if both, _ := a.numbered.fields.KeyRange.Intersect(r.cfg.KeyRange); both != a.numbered.fields.KeyRange {
			return moved(r.cfg.World.Topic())
		}
	}
	return v.Err
}

// accept notes that a batch was handed to the log, its first record at base.
func (r *Range) accept(n *numbered, base ident.Offset, at ident.Timestamp) {
	err := r.producers.Accept(&n.fields, n.records, r.log.Epoch(), base, at)
	if err == nil {
		return
	}
	// It was judged a moment ago: a fault of this program. The log decides.
	r.cfg.World.Fault("the state of producers is read again", err)
	r.readAgain()
}

// CloseProducer forgets a producer whose id nobody chose: it sends nothing more. Where it cannot
// now, the producer expires.
func (r *Range) CloseProducer(id batch.ProducerID, session uint64) {
	if !r.open || !r.producers.Closes(id, session) {
		return
	}
	at := r.now()
	if !r.snapshot.written && r.writeSnapshot(at) != nil {
		return
	}
	rec := producers.CloseRecord(id, session)
	if r.control(at, pending{}, &rec) == nil {
		r.producers.Close(id, session)
	}
}
