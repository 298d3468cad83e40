package replica

import (
	"errors"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// disk executes a range's writes in order and reports their outcomes to the replication state machine in the
// same order. An append is submitted to the store, which calls back. Any other write blocks, so it runs in its
// own goroutine while later writes are queued.
type disk struct {
	r *Driver
	// blocked is set while a blocking write is running, and queued holds the writes that have arrived in the
	// meantime.
	queued  []quorum.Write
	blocked bool
	// completed is the serial number of the last write whose outcome was reported to the replication state
	// machine. outOfOrder holds the outcomes of later writes that finished before their predecessors.
	completed  uint64
	outOfOrder []completion
	// lastAppend is the serial number of the last append that the store accepted. unreported holds the appends
	// that are durable but have not been reported to the replication state machine yet.
	lastAppend uint64
	unreported []uint64
	// created is the highest epoch of any durable local segment. After a restart, the store rejects requests
	// from epochs below it anyway. A promise to reject older leaders therefore needs a disk write of its own
	// only if it is for a higher epoch.
	created ident.Epoch
	// seg is the segment of the last append.
	seg *storage.Segment
	// rejection is the error of the last write that failed for lack of space or file descriptors. failure is
	// the error with which the store stopped.
	rejection, failure error
}

type completion struct {
	serial  uint64
	outcome quorum.WriteOutcome
}

// write starts a write, or queues it after a blocking one. The caller must hold the range's lock.
func (d *disk) write(w quorum.Write) {
	if d.blocked {
		d.queued = append(d.queued, w)
		return
	}
	switch {
	case w.Kind == quorum.WriteAppend:
		d.append(&w)
	case w.Kind == quorum.WritePromise && (w.Promise <= d.created || d.r.h.cfg.SingleNode):
		d.complete(w.Serial, quorum.Durable)
	default:
		d.blocked = true
		own := w // copy here, so that w does not escape to the heap for appends
		d.r.h.tasks.Go(func() { d.runBlocking(&own) })
	}
}

func (d *disk) append(w *quorum.Write) {
	serial, end := w.Serial, w.Tail.End
	err := storage.ErrSealed
	if d.seg = d.segment(w.Segment.ID); d.seg != nil {
		seg := d.seg
		err = seg.AppendWithPriority(w.Batch, w.Priority, func(err error) { d.onAppendDone(serial, err, err == nil && seg.DurableEnd() > end) })
	}
	if err != nil {
		// The store refused this append because an earlier one failed, although that failure has not been
		// reported yet.
		d.complete(serial, d.outcome(err))
		return
	}
	d.lastAppend = serial
}

func (d *disk) segment(id ident.SegmentID) *storage.Segment {
	if d.seg != nil && d.seg.ID() == id {
		return d.seg
	}
	seg, _ := d.r.h.cfg.Store.Segment(id)
	return seg
}

// runBlocking executes a blocking write without the lock, reports its outcome, and starts the writes queued
// after it.
func (d *disk) runBlocking(w *quorum.Write) {
	damaged, err := d.applyWrite(w)
	d.r.Lock()
	defer d.r.FlushAndUnlock()
	if errors.Is(err, storage.ErrExists) {
		d.closeExisting(w.Segment.ID)
	}
	done := d.outcome(err)
	if damaged {
		done = quorum.Damaged
	}
	if w.Kind == quorum.WriteCreate && done == quorum.Durable {
		d.created = max(d.created, w.Segment.Epoch)
	}
	d.complete(w.Serial, done)
	d.blocked = false
	waiting := d.queued
	d.queued = nil
	for i, next := range waiting {
		if d.blocked {
			d.queued = append(d.queued, waiting[i:]...)
			return
		}
		d.write(next)
	}
}

// closeExisting handles a request for a segment that is in the store but unknown to the replication state machine.
// Such a segment is sealed in the catalog, so the request is outdated. It happens if the range was loaded while the
// local catalog was behind the store, as after a crash, or if a repair has copied the segment since then.
//
// closeExisting marks the segment as closed in the state machine, and fails its queued appends.
func (d *disk) closeExisting(id ident.SegmentID) {
	d.r.core.Forget(id)
	d.queued = slices.DeleteFunc(d.queued, func(w quorum.Write) bool {
		if w.Kind != quorum.WriteAppend || w.Segment.ID != id {
			return false
		}
		d.complete(w.Serial, quorum.DiskFull)
		return true
	})
}

// applyWrite executes any write other than an append. damaged is set if a replica was truncated to its final
// length and its checksum then differs from the one in the catalog.
func (d *disk) applyWrite(w *quorum.Write) (damaged bool, err error) {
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
		return false, nil // the segment was deleted in the meantime
	}
	if w.Kind == quorum.WriteTruncate {
		err := seg.Truncate(w.Tail.End)
		return err == nil && seg.Tail().Chain != w.Tail.Chain, err
	}
	_, err = seg.Seal()
	return false, err
}

// outcome maps a store error to a write outcome, and records the error.
func (d *disk) outcome(err error) quorum.WriteOutcome {
	switch {
	case err == nil:
		return quorum.Durable
	case errors.Is(err, storage.ErrNotAtTail), errors.Is(err, storage.ErrSealed), errors.Is(err, storage.ErrExists):
		return quorum.DiskFull
	}
	switch status.CodeOf(err) {
	case status.DiskFull, status.LimitReached: // out of disk space or file descriptors
		d.rejection = err
		return quorum.DiskFull
	case status.StoreFailed, status.Unavailable: // the store has reported its failure, or is closed
	default:
		d.r.h.cfg.Log.Error("range stopped on this node after an unexpected write error; restart the node", "range", d.r.id, "err", err)
	}
	d.failure = err
	return quorum.Failed
}

// onAppendDone is the store's completion callback. Its "more" argument is true if the same group commit
// includes a later append of this range. The outcome is then held back, so that the replication state machine
// processes the whole group in one step.
func (d *disk) onAppendDone(serial uint64, err error, more bool) {
	d.r.Lock()
	if more && serial < d.lastAppend {
		d.unreported = append(d.unreported, serial)
		d.r.Unlock()
		return
	}
	defer d.r.FlushAndUnlock()
	now := d.r.h.now()
	for _, before := range d.unreported {
		d.completeAt(now, before, quorum.Durable)
	}
	d.unreported = d.unreported[:0]
	d.completeAt(now, serial, d.outcome(err))
}

// complete reports a write's outcome to the replication state machine once all earlier writes have been
// reported.
func (d *disk) complete(serial uint64, done quorum.WriteOutcome) {
	d.completeAt(d.r.h.now(), serial, done)
}

func (d *disk) completeAt(now quorum.Instant, serial uint64, done quorum.WriteOutcome) {
	if serial != d.completed+1 {
		d.outOfOrder = append(d.outOfOrder, completion{serial, done})
		return
	}
	d.report(now, serial, done)
	for i := 0; i < len(d.outOfOrder); i++ {
		if a := d.outOfOrder[i]; a.serial == d.completed+1 {
			d.outOfOrder = append(d.outOfOrder[:i], d.outOfOrder[i+1:]...)
			d.report(now, a.serial, a.outcome)
			i = -1
		}
	}
}

func (d *disk) report(now quorum.Instant, serial uint64, done quorum.WriteOutcome) {
	d.completed = serial
	d.r.core.Stored(now, serial, done)
}
