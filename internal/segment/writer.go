package segment

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/status"
)

// writer runs the commit rounds of a store. There is no timer before a round:
// while one is being synced, the next one gathers in the queue. Whoever has the
// turn runs a round: the writer's own goroutine, or one that leads, see Lead.
type writer struct {
	s    *Store
	turn turn
	// alarm is when the writer's own goroutine looks again without being woken.
	alarm time.Time
	ops   []op
	parts []*part
	bySeg map[*Segment]*part
	spare []*part
	round roundBuilder
	files *journalFiles
	cur   *journalFile
	pos   int64
	// spared: the file in use is used so much that another one was asked for.
	spared bool

	generation uint64
	seq        uint64
	// firstSeq is the number of the first round of the file in use.
	firstSeq uint64

	// What is durable and has no proof of it in the journal yet.
	unmarked      map[*Segment]tip
	unmarkedBytes int64
	unmarkedSince time.Time
	weak          map[*Segment]struct{}
	scratch       []byte
	// borrowed: the round has the space of the ballast.
	borrowed bool
	// toldLack is when the log said last that files or memory are lacking.
	toldLack time.Time
}

func newWriter(s *Store, files *journalFiles, generation, seq uint64) *writer {
	return &writer{
		s: s, turn: make(turn, 1), files: files, generation: generation, seq: seq,
		bySeg: map[*Segment]*part{}, unmarked: map[*Segment]tip{}, weak: map[*Segment]struct{}{},
	}
}

// run does the rounds that nobody leads, until the store is closed and the
// queue empty, or the store has failed.
func (w *writer) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		rest, ended := w.next()
		if ended {
			return
		}
		if rest == 0 {
			continue
		}
		timer.Reset(rest)
		select {
		case <-w.s.queue.wake:
		case <-w.s.closeRequested:
		case <-w.s.failed:
		case <-timer.C:
		}
	}
}

// next does a round. If there is nothing to do it says for how long, or that
// there never will be.
func (w *writer) next() (rest time.Duration, ended bool) {
	w.turn.take()
	defer w.turn.give()
	if (!w.s.queue.led() || w.s.closing()) && w.serve() {
		return 0, false
	}
	if w.s.Err() != nil || w.s.closing() {
		return 0, true
	}
	if rest = w.untilNextTimer(); rest > 0 {
		w.alarm = time.Now().Add(rest)
		return rest, false
	}
	w.do()
	return 0, false
}

// serve does a round for what waits in the queue, if anything does. The caller
// has the turn.
func (w *writer) serve() bool {
	w.ops = w.s.queue.take(w.ops[:0], w.s.cfg.RoundBytes, int(w.files.first/8/entryRoom))
	if len(w.ops) == 0 {
		return false
	}
	w.do()
	return true
}

// do commits a round. If that fails the store has.
func (w *writer) do() {
	err := w.commit()
	clear(w.ops)
	w.ops = w.ops[:0]
	if err != nil {
		w.s.fail(err)
	}
}

// untilNextTimer is how long the writer may sleep without work.
func (w *writer) untilNextTimer() time.Duration {
	next := time.Hour
	if !w.unmarkedSince.IsZero() {
		next = min(next, time.Until(w.unmarkedSince.Add(w.s.cfg.MarkInterval)))
	}
	for g := range w.weak {
		next = min(next, time.Until(g.weakDirty.Add(g.meta.Durability.Interval)))
	}
	return max(next, 0)
}

// commit runs one round: write what was taken to the segment files, make it
// durable by the journal or by the segment's own sync, answer. An error is one
// after which nothing may be believed any more.
func (w *writer) commit() error {
	began := time.Now()
	w.gather()
	defer w.release()

	stats := RoundStats{}
	for i := range w.ops {
		if o := &w.ops[i]; o.kind == opAppend {
			stats.Appends++
			stats.Bytes += len(o.batch)
			stats.Queued = max(stats.Queued, began.Sub(o.at))
		}
	}
	if slices.ContainsFunc(w.parts, func(p *part) bool { return !p.weak && p.bytes > 0 }) {
		w.s.awaited.Add(1)
	}
	w.round.reset()
	starved, err := w.secureJournal()
	if err != nil {
		return w.abandon(err)
	}
	if starved != nil {
		w.refuseAll(starved)
	}
	for _, p := range w.parts {
		if p.err != nil {
			continue
		}
		if err := w.writePart(p); err != nil {
			return w.abandon(err)
		}
	}
	if err := w.structural(); err != nil {
		return w.abandon(err)
	}
	if err := w.makeDurable(began, &stats); err != nil {
		return w.abandon(err)
	}
	if err := w.syncWeak(began); err != nil {
		return w.abandon(err)
	}
	w.repay() // before the answers, on which another program may fill the disk
	if err := w.publish(); err != nil {
		return err
	}
	stats.Took = time.Since(began)
	w.s.cfg.Observer.Round(stats)
	return nil
}

// abandon answers everything in the round with the store's failure: the
// outcome is unknown.
func (w *writer) abandon(err error) error {
	w.repay()
	failed := stoppedError(err)
	for i := range w.ops {
		if o := &w.ops[i]; o.done != nil {
			o.done(failed)
		}
	}
	return err
}

// gather sorts the appends, their confirmations and the seals of the round by
// segment.
func (w *writer) gather() {
	for i := range w.ops {
		o := &w.ops[i]
		if o.kind != opAppend && o.kind != opConfirm && o.kind != opSeal {
			continue
		}
		if o.err = o.seg.refusal(o); o.err != nil {
			continue
		}
		p := w.bySeg[o.seg]
		if p == nil && o.kind == opConfirm {
			continue // the rounds before have answered all that was before it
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
		p.end = o.tip
	}
}

var errDroppedWith = status.New(status.DiskFull, "an append before this one was refused, for lack of space or of files")

func (w *writer) release() {
	for _, p := range w.parts {
		if p.held {
			w.s.handles.put(p.seg)
		}
		delete(w.bySeg, p.seg)
		clear(p.ops)
		*p = part{ops: p.ops[:0]}
	}
	w.spare = append(w.spare, w.parts...)
	w.parts = w.parts[:0]
}

// cut discards what lies at and behind the beginning of a batch: first the
// entry that says so, durably, then the bytes, and then a mark that they are
// gone. A cut has a round of its own.
func (w *writer) cut(o *op) error {
	g := o.seg
	f, err := w.file(g)
	if passes(err) {
		o.err = g.turnedAway("cut", err)
		g.uncut()
		return nil
	}
	if err != nil {
		return err
	}
	defer w.s.handles.put(g)
	t, err := g.tipAt(o.cut)
	if isLack(err) {
		err = g.turnedAway("cut", err)
	}
	if errors.Is(err, ErrOutOfRange) || isLack(err) {
		o.err = err
		g.uncut()
		return nil
	}
	if err != nil {
		return fmt.Errorf("cut segment %v: %w", g.meta.ID, err)
	}
	// The entry vouches for what stays, which of a weak segment may be in the
	// page cache only.
	if g.meta.Durability.Weak {
		if err := w.syncName(g); err != nil {
			return err
		}
		if err := w.s.checkpointSegment(g, SyncMeta); err != nil {
			return err
		}
	}
	w.round.tip(entryCut, g.instance, &t)
	if err := w.writeJournal(); err != nil {
		return err
	}
	if err := w.wipe(g, f, t.length, g.written.length); err != nil {
		return fmt.Errorf("cut segment %v: %w", g.meta.ID, err)
	}
	delete(w.unmarked, g)
	g.written = t
	g.applyCut(t)
	w.round.reset()
	w.round.tip(entryMark, g.instance, &t)
	return nil
}

// structural does the round's creations, cuts and deletions: each is an entry
// of the journal.
func (w *writer) structural() error {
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
		case opCut:
			if err := w.cut(o); err != nil {
				return err
			}
		}
	}
	return nil
}

// publish makes the round readable and answers it. An error is one after which
// the store stops.
func (w *writer) publish() (failed error) {
	for _, p := range w.parts {
		if p.err == nil {
			p.seg.publish(p, w.generation)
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
			delete(w.weak, o.seg)
			if err := w.s.forget(o.seg); err != nil {
				failed, o.err = err, stoppedError(err)
			}
		}
		if o.done != nil {
			o.done(o.err)
		}
	}
	return failed
}
