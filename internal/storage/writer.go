package storage

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/stage"
	"github.com/quirelog/quire/internal/base/syserr"
	"github.com/quirelog/quire/status"
)

// writer implements group commit for all segments of a store.
//
// Callers add ops to the queue, and the writer commits them in rounds, one round at a time. There is no
// batching timer: the ops that arrive during one round's sync form the next round. A single append therefore
// waits for one sync only, and rounds grow with the load. A round has these steps:
//
//  1. Group the ops by segment into parts, and ensure that the journal has space for them.
//  2. Hand the large parts to the largeWriter, which performs the remaining steps for each in the background.
//  3. Write each part to its segment file, through the page cache, or leave that to the writeBehind.
//  4. Make the parts durable, either through the journal or directly.
//  5. Make the batches visible to readers and run the callbacks, in submission order for each segment.
//
// Step 4 trades syncs against bandwidth. Small parts are copied into the journal, where one sync covers any
// number of segments, and a later checkpoint syncs their segment files. Large parts are "direct": the
// segment file itself is synced, so the data is written only once. A later round adds a mark entry with the
// synced length, which lets recovery distinguish corruption of that data from a torn write. Parts of
// weak-durability segments skip step 4 and are synced by the intervalSyncer, by a checkpoint or when sealed.
//
// If space, descriptors or memory run out, the affected part is erased and rejected and the round continues.
// Any other write error, and every sync error, stops the store, and the outcome of the round's ops is unknown.
//
// A round runs with roundMu held, either on the writer goroutine or inline in [Store.Lead]. roundMu guards all
// of the writer's mutable fields.
type writer struct {
	s       *Store
	roundMu chanMutex
	timer   roundTimer
	pace    commitPace
	large   *largeWriter
	// wakeAt is when the sleeping writer goroutine's timer fires.
	wakeAt    time.Time
	ops       []op
	parts     []*part
	bySeg     map[*Segment]*part
	freeParts []*part
	round     roundBuilder
	files     *journalFiles
	cur       *journalFile
	pos       int64
	// spareRequested is set once the current journal file is so full that the next one has been requested in
	// advance.
	spareRequested bool

	generation uint64
	seq        uint64
	// firstSeq is the sequence number of the first group commit in the current journal file.
	firstSeq uint64

	// unmarked holds, for each segment whose file was synced directly, the synced position that the journal has
	// not recorded yet. The amount of such data (unmarkedBytes) and its age (unmarkedSince) determine when it
	// is recorded.
	unmarked      map[*Segment]tip
	unmarkedBytes int64
	unmarkedSince time.Time
	scratch       []byte
	// borrowed is set while the current group commit is using the ballast.
	// borrowedReserve is the same for the reserve file.
	borrowed, borrowedReserve bool
	// lastExhaustionLog is when a shortage of descriptors or memory was last logged.
	lastExhaustionLog time.Time
}

func newWriter(s *Store, files *journalFiles, generation, seq uint64) *writer {
	w := &writer{
		s: s, roundMu: make(chanMutex, 1), files: files, generation: generation, seq: seq, timer: roundTimer{origin: time.Now()},
		bySeg: map[*Segment]*part{}, unmarked: map[*Segment]tip{},
	}
	w.large = newLargeWriter(w)
	return w
}

// run is the writer goroutine. It performs the group commits that callers do not run inline with Store.Lead. It
// exits when the store fails, or when the store is closed and all operations have completed.
func (w *writer) run() {
	stage.Writer.Enter()
	defer w.large.running.Wait()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	closing := w.s.closeRequested
	for {
		rest, ended := w.step()
		if ended {
			return
		}
		if rest == 0 {
			continue
		}
		timer.Reset(rest)
		select {
		case <-w.s.queue.wake:
		case <-closing:
			closing = nil
		case <-w.s.failed:
		case <-timer.C:
		}
	}
}

// step runs a group commit if there is work. Otherwise it returns how long the writer may sleep. The boolean
// result is true if the writer should exit, because the store has failed or is closing.
func (w *writer) step() (rest time.Duration, ended bool) {
	w.roundMu.lock()
	defer w.roundMu.unlock()
	w.collectSynced()
	if (!w.s.queue.hasLeader() || w.s.closing()) && w.commitQueued() {
		return 0, false
	}
	if w.s.Err() != nil || w.s.closing() && w.s.queue.idle() {
		return 0, true
	}
	if rest = w.untilNextTimer(); rest > 0 {
		w.wakeAt = time.Now().Add(rest)
		return rest, false
	}
	w.runRound()
	return 0, false
}

// commitQueued runs a group commit for the queued operations and reports whether there were any. The caller
// must hold roundMu.
func (w *writer) commitQueued() bool {
	w.ops = w.s.queue.dequeue(w.ops[:0], w.s.cfg.RoundBytes, int(w.files.first/8/maxEntryOverhead))
	if len(w.ops) == 0 {
		return false
	}
	w.runRound()
	return true
}

// runRound runs a group commit for the operations in w.ops, and stops the store if that fails.
func (w *writer) runRound() {
	err := w.commit()
	clear(w.ops)
	w.ops = w.ops[:0]
	if err != nil {
		w.s.fail(err)
	}
}

// untilNextTimer returns the time until the writer must record in the journal that earlier writes are durable.
func (w *writer) untilNextTimer() time.Duration {
	if w.unmarkedSince.IsZero() {
		return time.Hour
	}
	return max(time.Until(w.unmarkedSince.Add(w.s.cfg.MarkInterval)), 0)
}

// commit runs one group commit: it writes w.ops to the segment files, makes them durable and runs their
// callbacks. A returned error is fatal, because the state of the disk is then unknown.
func (w *writer) commit() error {
	began := time.Now()
	w.timer.start(began)
	defer w.timer.stop()
	w.groupBySegment()
	defer w.release()

	if slices.ContainsFunc(w.parts, func(p *part) bool { return !p.weak && p.bytes > 0 }) {
		w.s.syncedAppendRounds.Add(1)
	}
	w.round.reset()
	starved, err := w.reserveJournalSpace()
	if err != nil {
		return w.failRound(err)
	}
	if starved != nil {
		w.rejectForFullJournal(starved)
	}
	moved := w.startLargeParts()
	var stats RoundStats
	for i := range w.ops {
		stats.count(&w.ops[i], began)
	}
	for _, p := range w.parts {
		if p.err != nil {
			continue
		}
		if err := w.writePart(p); err != nil {
			return w.failRound(err)
		}
	}
	if err := w.applyStructural(); err != nil {
		return w.failRound(err)
	}
	if err := w.makeDurable(began, &stats); err != nil {
		return w.failRound(err)
	}
	w.returnBallast() // restore the disk space reserve before the callbacks run, so that another program cannot take it
	w.publish()
	if moved && stats == (RoundStats{}) {
		return nil // the large parts report themselves
	}
	stats.Took = time.Since(began)
	w.pace.recordRound(stats)
	w.s.cfg.Observer.Round(stats)
	return nil
}

// startLargeParts moves the large parts of the group commit to the largeWriter, and reports whether there were any.
func (w *writer) startLargeParts() (moved bool) {
	large := func(p *part) bool { return p.bytes >= w.s.cfg.DirectBytes && p.err == nil && !p.tied }
	if !slices.ContainsFunc(w.parts, large) {
		return false
	}
	for i := range w.ops {
		if o := &w.ops[i]; (o.kind.structural() || o.err != nil) && w.bySeg[o.seg] != nil {
			w.bySeg[o.seg].tied = true
		}
	}
	w.parts = slices.DeleteFunc(w.parts, func(p *part) bool {
		if !large(p) {
			return false
		}
		p.direct, moved = w.useDirectSync(p), true
		w.large.start(p)
		w.recycle(p)
		return true
	})
	return moved
}

// failRound completes every operation in the group commit with store_failed, which means that its outcome is
// unknown. It returns err.
func (w *writer) failRound(err error) error {
	w.returnBallast()
	failed := stoppedError(err)
	for i := range w.ops {
		w.ops[i].complete(failed)
	}
	return err
}

// groupBySegment groups the appends, confirmations and seals of the current group commit by segment.
func (w *writer) groupBySegment() {
	for i := range w.ops {
		o := &w.ops[i]
		if o.kind != opAppend && o.kind != opConfirm && o.kind != opSeal {
			continue
		}
		if o.err = o.seg.checkOp(o); o.err != nil {
			continue
		}
		p := w.bySeg[o.seg]
		if p == nil && o.kind == opConfirm {
			continue // nothing to wait for: the segment's earlier appends completed in previous group commits
		}
		if p == nil {
			p = w.newPart(o.seg)
		}
		p.ops = append(p.ops, o)
		if o.kind == opConfirm {
			continue
		}
		if o.kind == opSeal {
			p.seal = true
			continue
		}
		p.bytes += len(o.batch)
		p.end, p.priority = o.tip, min(p.priority, o.priority)
	}
}

var errEarlierAppendRejected = status.New(status.DiskFull, "an earlier append was rejected for lack of disk space or file descriptors")

func (w *writer) release() {
	for _, p := range w.parts {
		w.s.closePart(p)
		w.recycle(p)
	}
	w.parts = w.parts[:0]
}

func (w *writer) recycle(p *part) {
	delete(w.bySeg, p.seg)
	clear(p.ops)
	clear(p.cached)
	*p = part{ops: p.ops[:0], cached: p.cached[:0]}
	w.freeParts = append(w.freeParts, p)
}

// truncate discards a segment's data from a batch boundary on. To be crash-safe it first syncs a truncate entry
// to the journal, then zeroes the data, and finally adds a journal entry that shows recovery that the zeroing
// finished. A truncation is the only operation in its group commit.
func (w *writer) truncate(o *op) error {
	g := o.seg
	f, err := w.s.openForWrite(g)
	if err == nil {
		defer w.s.handles.put(g)
		err = w.s.behind.flush(f, nil)
	}
	if isTransient(err) {
		o.err = g.rejectionError("truncate", err)
		g.cancelTruncate()
		return nil
	}
	if err != nil {
		return err
	}
	t, err := g.tipAt(o.truncateTo)
	if syserr.IsExhausted(err) {
		err = g.rejectionError("truncate", err)
	}
	if errors.Is(err, ErrOutOfRange) || syserr.IsExhausted(err) {
		o.err = err
		g.cancelTruncate()
		return nil
	}
	if err != nil {
		return fmt.Errorf("truncate segment %v: %w", g.meta.ID, err)
	}
	// The journal's truncate entry implies that the data before the truncation point is durable. A segment that
	// acknowledges appends without a sync may have that data only in the page cache, so sync it first.
	if g.meta.Durability.Weak {
		if err := w.s.syncDirEntry(g); err != nil {
			return err
		}
		if err := w.s.checkpointSegment(g, SyncMeta); err != nil {
			return err
		}
	}
	w.round.tip(entryTruncate, g.instance, &t)
	if err := w.writeJournal(); err != nil {
		return err
	}
	if err := w.wipe(g, f, t.length, g.written.length); err != nil {
		return fmt.Errorf("truncate segment %v: %w", g.meta.ID, err)
	}
	delete(w.unmarked, g)
	g.written = t
	g.applyTruncate(t)
	w.round.reset()
	w.round.tip(entryMark, g.instance, &t)
	return nil
}

// applyStructural adds journal entries for the segment creations and deletions of the current group commit, and
// performs its truncation if it has one.
func (w *writer) applyStructural() error {
	for i := range w.ops {
		o := &w.ops[i]
		if o.err != nil {
			continue
		}
		switch o.kind {
		case opCreate:
			w.round.create(o.seg.instance, &o.seg.meta)
		case opDelete:
			w.round.delete(o.seg.instance)
		case opTruncate:
			if err := w.truncate(o); err != nil {
				return err
			}
		}
	}
	return nil
}

// publish makes the group commit's changes visible to readers and runs its callbacks.
func (w *writer) publish() {
	for _, p := range w.parts {
		if p.err == nil {
			w.s.publish(p, w.generation)
		}
	}
	for i := range w.ops {
		o := &w.ops[i]
		switch o.kind {
		case opCreate:
			if o.err == nil {
				w.s.register(o.seg)
			}
		case opDelete:
			if o.err != nil {
				break
			}
			delete(w.unmarked, o.seg)
			w.s.intervals.cancel(o.seg)
			w.s.removeSegment(o.seg)
		}
		o.complete(o.err)
	}
}
