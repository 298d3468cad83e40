package leader

import (
	"cmp"
	"math"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/history"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/outbox"
	"github.com/quirelog/quire/internal/state/producers"
	"github.com/quirelog/quire/status"
)

// Deliver returns an append that applies the effects of committed transactions, except those that the range has
// applied before. On success, Result.Receipt is set and all effects are committed. After an error any of them may
// have been applied, and the delivery can be repeated.
func Deliver(d *outbox.Delivery, began quorum.Instant, done func(Result, error)) Append {
	return Append{Kind: AppendDelivery, Delivery: d, Records: len(d.Items), Span: d.KeyRange, Located: true, Began: began, Done: done}
}

// deliveryWriter turns the effects of a delivery into log batches. Each batch carries a mark that records up to which
// effect the delivery has been applied, so the delivery may stop after any batch and be retried.
type deliveryWriter struct {
	r  *Leader
	a  *Append
	at ident.Timestamp
	draft
	// last is the ID of the latest effect that was evaluated. unmarked is set until a mark that covers this effect has
	// been appended to the log.
	last     outbox.ID
	unmarked bool
	// These fields count the records and batches that were appended.
	appended, batches int
	receipt           outbox.Receipt
}

// tryDelivery applies the effects of a delivery to the range. As with a duplicate write, the result may depend on
// uncommitted records, so the response waits until everything appended so far is committed (I13).
func (r *Leader) tryDelivery(a *Append, at ident.Timestamp) bool {
	// Copy the append for the writer. Storing the pointer would make every ordinary append escape to the heap.
	w := &deliveryWriter{r: r, a: new(*a), at: at}
	w.fields.First = outbox.FirstSequence
	w.builder = batch.Acquire(batch.Options{Producer: &w.fields})
	defer w.builder.Release()
	if err := w.writeAll(); err != nil {
		return r.handleAppendError(a, err)
	}
	p := pending{a: *a, res: Result{Receipt: &w.receipt, Duplicate: w.batches == 0}}
	p.a.Records = w.appended
	r.completeAfterCommit(p, ruleEarlyAnswer)
	if w.batches > 0 {
		r.afterAppend(a, at)
	}
	return true
}

func (w *deliveryWriter) writeAll() error {
	r, d := w.r, w.a.Delivery
	source := outbox.SourceOf(d.Store)
	for i := range d.Items {
		it := &d.Items[i]
		position := d.Position(it)
		if !r.cfg.KeyRange.Contains(position) || !supportsEffect(r.cfg.Env.Topic(), it.Kind) {
			return status.New(status.ProtocolViolation, "transaction effect %v (%v) has a key outside range %v, or does not suit the topic's type", it.ID, it.Kind, r.cfg.Range)
		}
		if r.producers.Effects.Has(source, position, it.ID) {
			if it.Conditional() && r.producers.Effects.Held(source, it.ID) {
				w.receipt.Held = append(w.receipt.Held, it.ID)
			}
			continue
		}
		if err := w.write(it, position); err != nil {
			return err
		}
	}
	return w.flush(false)
}

// write evaluates one effect, and adds its record to the current batch unless it writes nothing.
func (w *deliveryWriter) write(it *outbox.Item, position ident.Position) error {
	if w.isFullFor(it) || w.dependsOnBatch(it) {
		if err := w.flush(false); err != nil {
			return err
		}
	}
	add := w.addKeyWrite
	if it.Kind == outbox.Append {
		add = w.addRecord
	}
	written, err := add(it, position)
	if err != nil {
		// Append the effects evaluated so far. They may include the deletes that free memory for this key.
		return cmp.Or(w.flush(false), err)
	}
	w.last, w.unmarked = it.ID, true
	if !written || !it.Conditional() {
		return nil
	}
	w.receipt.Held = append(w.receipt.Held, it.ID)
	return w.flush(true)
}

// dependsOnBatch reports whether an effect might miss records of the current batch, which must then be appended first.
// The condition of an append sees only the key index. A put or delete also sees the batch's puts and deletes, but not
// its appends.
func (w *deliveryWriter) dependsOnBatch(it *outbox.Item) bool {
	if it.Kind == outbox.Append {
		return it.Conditional()
	}
	return (it.Conditional() || it.Expiry.Keep) && w.builder.Count() > len(w.records)
}

// isFullFor reports whether the current batch must be appended before an effect is added.
func (w *deliveryWriter) isFullFor(it *outbox.Item) bool {
	n := w.builder.Count()
	if w.r.keys == nil {
		return n == batch.MaxRecords || n > 0 && w.builder.Size()+it.Size() > batch.MaxSize/4
	}
	return n == MaxKeyOps || n > 0 && w.builder.Size()+it.Size() > KeyedBatchBytes
}

func (w *deliveryWriter) nextSequence() uint64 {
	return outbox.FirstSequence + uint64(w.builder.Count())
}

// addRecord adds the record of an append to the batch, and reports whether its condition, if any, held.
func (w *deliveryWriter) addRecord(it *outbox.Item, _ ident.Position) (written bool, err error) {
	if r := w.r; it.Conditional() {
		version, _ := keyindex.ParseVersion(it.IfVersion) // validated by outbox.Check
		c := condition{key: it.Key, Condition: history.Condition{Absent: it.IfAbsent, Version: version}}
		if r.keys == nil || r.checkCondition(&c) != nil {
			return false, nil
		}
	}
	if err := w.checkKeyMemory(it.Key, it.Tombstone); err != nil {
		return false, err
	}
	rec := batch.Record{
		Key: it.Key, Value: it.Value, Headers: it.Headers, Time: cmp.Or(it.Time, w.at), Sequence: w.nextSequence(),
		Expiry: w.r.ExpiryLead().ToLog(it.Expiry.At),
	}
	if it.NotBefore > rec.Time {
		rec.NotBefore = it.NotBefore
	}
	if it.Tombstone {
		rec.Kind = batch.Tombstone
	}
	return true, w.builder.Add(&rec)
}

// addKeyWrite adds the record of a put, delete or counter addition to the batch. It writes nothing if the effect's
// condition does not hold or the counter would overflow.
func (w *deliveryWriter) addKeyWrite(it *outbox.Item, position ident.Position) (written bool, err error) {
	r, op := w.r, KeyWriteOf(it.Effect)
	isCounter := r.keys.Counter.Index != nil
	if w.now = (cache.Value{}); !op.IsBlind() {
		r.readKey(&w.draft, w.a, &op, position, w.at) // always succeeds, because no effect needs a value from disk
	}
	// The value's size was checked before the commit. A limit that was lowered since then does not apply (T2).
	var out KeyOutcome
	next, write := op.Apply(&w.now, isCounter, w.at, math.MaxInt, &out)
	if !write {
		if it.Kind == outbox.Add {
			r.cfg.Env.Limit("transaction_sum")
			w.receipt.Overflowed = append(w.receipt.Overflowed, it.ID)
		}
		return false, nil
	}
	if err := w.checkKeyMemory(it.Key, !next.Found); err != nil {
		return false, err
	}
	next.Version = keyindex.Version{Epoch: r.log.Epoch(), Offset: r.log.Tail().End + ident.Offset(w.builder.Count())}
	return true, w.add(&op, &next, isCounter, producers.Record{Sequence: w.nextSequence(), Position: position})
}

// checkKeyMemory returns an error if a key is new to the key index and there is no memory for it.
func (w *deliveryWriter) checkKeyMemory(key []byte, tombstone bool) error {
	if w.r.keys == nil || key == nil {
		return nil
	}
	if err := w.r.cfg.Env.RoomForEffects(); err != nil && w.r.keys.needsMemory(key, tombstone) {
		return err
	}
	return nil
}

// flush appends the current batch, with a mark that records the effects evaluated so far as applied. If those effects
// wrote no record, it appends the mark as a control record. Otherwise a delayed duplicate of an effect whose condition
// failed would be evaluated again, and might succeed after the client was notified of the failure (T9).
func (w *deliveryWriter) flush(held bool) (err error) {
	if !w.unmarked {
		return nil
	}
	r := w.r
	mark, base := w.a.Delivery.Mark(r.cfg.KeyRange, w.last, held), r.log.Tail().End
	records := w.builder.Count()
	if records == 0 {
		err = r.appendControl(w.at, pending{}, new(r.producers.Effects.Record(&mark)))
	} else {
		w.fields = mark.Fields()
		_, err = r.appendToLog(w.builder.Finish(), records, w.at, pending{at: w.at, cache: w.cache && r.keys.Cache.Index != nil})
	}
	switch {
	case err != nil:
		return err
	case r.producers == nil:
		return quorum.ErrFrozen // the state is being rebuilt from the log, and the delivery is retried afterwards
	}
	_, committed, _ := r.log.Committed()
	r.producers.Effects.Advance(&mark, base, committed.End)
	w.appended, w.batches, w.unmarked = w.appended+records, w.batches+1, false
	w.records, w.values, w.cache = w.records[:0], w.values[:0], false
	clear(w.filter[:])
	return nil
}

// KeyWriteOf returns the key operation for a put, delete or add of a transaction.
func KeyWriteOf(e *outbox.Effect) KeyWrite {
	w := KeyWrite{Topic: e.Topic.Name, Key: e.Key, Value: e.Value, Delta: e.Delta, Expiry: e.Expiry, Condition: e.Condition}
	switch e.Kind {
	case outbox.Delete:
		w.Change = KeyDelete
	case outbox.Add:
		w.Change = KeyAdd
	}
	return w
}
