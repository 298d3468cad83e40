package replica

import (
	"errors"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/status"
)

// disk performs the writes of a range in their order, and answers them in it. An
// append is handed to the store, which calls back. The others wait for the disk in a
// goroutine, and all writes behind them wait for them.
type disk struct {
	r *Range
	// waiting are behind one that is performed by itself.
	waiting []quorum.Write
	alone   bool
	// answered is the last serial that the core was told of; early are answers that
	// overtook others.
	answered uint64
	early    []answer
	// handed is the last append that the store took. untold are durable, see done.
	handed uint64
	untold []uint64
	// created is the highest epoch of a segment that is durable here: it promises as
	// much as a promise of that epoch.
	created ident.Epoch
	// seg is the segment of the last append.
	seg *segment.Segment
	// refusal is why the last write was refused that found no room, failure why the store has
	// stopped, as the first write heard of it.
	refusal, failure error
}

type answer struct {
	serial uint64
	done   quorum.Done
}

// write performs a write, or keeps it until its turn. The caller has the lock.
func (d *disk) write(w quorum.Write) {
	if d.alone {
		d.waiting = append(d.waiting, w)
		return
	}
	switch {
	case w.Kind == quorum.WriteAppend:
		d.append(&w)
	case w.Kind == quorum.WritePromise && (w.Promise <= d.created || d.r.h.cfg.Alone):
		d.answer(w.Serial, quorum.Durable)
	default:
		d.alone = true
		own := w // so that an append stays on the stack
		d.r.h.tasks.Go(func() { d.perform(&own) })
	}
}

func (d *disk) append(w *quorum.Write) {
	serial, end := w.Serial, w.Tail.End
	err := error(segment.ErrSealed)
	if d.seg = d.segment(w.Segment.ID); d.seg != nil {
		seg := d.seg
		err = seg.Append(w.Batch, func(err error) { d.done(serial, err, err == nil && seg.DurableEnd() > end) })
	}
	if err != nil {
		// One before it was refused, and its answer is on the way.
		d.answer(serial, d.outcome(err))
		return
	}
	d.handed = serial
}

func (d *disk) segment(id ident.SegmentID) *segment.Segment {
	if d.seg != nil && d.seg.ID() == id {
		return d.seg
	}
	seg, _ := d.r.h.cfg.Store.Segment(id)
	return seg
}

// perform does what waits for the disk.
func (d *disk) perform(w *quorum.Write) {
	damaged, err := d.change(w)
	d.r.Lock()
	defer d.r.Unlock()
	done := d.outcome(err)
	if damaged {
		done = quorum.Damaged
	}
	if w.Kind == quorum.WriteCreate && done == quorum.Durable {
		d.created = max(d.created, w.Segment.Epoch)
	}
	d.answer(w.Serial, done)
	d.alone = false
	waiting := d.waiting
	d.waiting = nil
	for i, next := range waiting {
		if d.alone {
			d.waiting = append(d.waiting, waiting[i:]...)
			return
		}
		d.write(next)
	}
}

// change says whether a cut found another chain than the seal has.
func (d *disk) change(w *quorum.Write) (damaged bool, err error) {
	store := d.r.h.cfg.Store
	switch w.Kind {
	case quorum.WritePromise:
		return false, d.r.h.promises.promise(d.r.id, w.Promise)
	case quorum.WriteCreate:
		_, err := store.Create(d.r.meta(&w.Segment))
		return false, err
	}
	seg, ok := store.Segment(w.Segment.ID)
	if !ok {
		return false, nil // deleted meanwhile
	}
	if w.Kind == quorum.WriteCut {
		err := seg.Cut(w.Tail.End)
		return err == nil && seg.Tail().Chain != w.Tail.Chain, err
	}
	_, err = seg.Seal()
	return false, err
}

// outcome says what an error of the store means.
func (d *disk) outcome(err error) quorum.Done {
	switch {
	case err == nil:
		return quorum.Durable
	case errors.Is(err, segment.ErrNotAtTail), errors.Is(err, segment.ErrSealed):
		return quorum.NoRoom
	}
	switch status.CodeOf(err) {
	case status.DiskFull, status.LimitReached: // no space, or no more files
		d.refusal = err
		return quorum.NoRoom
	}
	d.failure = err
	return quorum.Failed
}

// done is called by the store. more says that its commit round has another append of the range, which is answered next: the core
// hears of them together.
func (d *disk) done(serial uint64, err error, more bool) {
	d.r.Lock()
	if more && serial < d.handed {
		d.untold = append(d.untold, serial)
		d.r.Leave()
		return
	}
	defer d.r.Unlock()
	now := d.r.h.now()
	for _, before := range d.untold {
		d.answerAt(now, before, quorum.Durable)
	}
	d.untold = d.untold[:0]
	d.answerAt(now, serial, d.outcome(err))
}

// answer tells the core, in the order of the writes.
func (d *disk) answer(serial uint64, done quorum.Done) { d.answerAt(d.r.h.now(), serial, done) }

func (d *disk) answerAt(now quorum.Instant, serial uint64, done quorum.Done) {
	if serial != d.answered+1 {
		d.early = append(d.early, answer{serial, done})
		return
	}
	d.tell(now, serial, done)
	for i := 0; i < len(d.early); i++ {
		if a := d.early[i]; a.serial == d.answered+1 {
			d.early = append(d.early[:i], d.early[i+1:]...)
			d.tell(now, a.serial, a.done)
			i = -1
		}
	}
}

func (d *disk) tell(now quorum.Instant, serial uint64, done quorum.Done) {
	d.answered = serial
	d.r.core.Stored(now, serial, done)
}
