package storage

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/status"
)

// makeDurable syncs the writes of one group commit. The files of its direct parts are synced concurrently with each
// other and with the journal.
//
// The journal must not record a direct write as durable before its file is synced, so that record is deferred
// to a later group commit. If a direct write seals its segment, the journal write waits for the file syncs.
func (w *writer) makeDurable(now time.Time, stats *RoundStats) error {
	var files partSyncs
	sealing := false
	for _, p := range w.parts {
		if p.err != nil || !p.direct {
			continue
		}
		stats.Direct++
		sealing = sealing || p.seal
		files.start(w.s, p)
	}
	if sealing {
		if err := files.wait(); err != nil {
			return err
		}
	}
	w.addMarks(now)
	var journal error
	if stats.Journal = !w.round.empty(); stats.Journal {
		journal = w.writeJournal()
	}
	if err := errors.Join(journal, files.wait()); err != nil {
		return err
	}
	for _, p := range w.parts {
		switch {
		case p.err != nil || !p.direct:
		case p.seal:
			delete(w.unmarked, p.seg)
		default:
			w.unmarked[p.seg] = p.end
			w.noteUnproven(p.bytes)
		}
	}
	return nil
}

// partSyncs syncs the files of parts concurrently. It allocates nothing before the first, because most group commits have none.
type partSyncs struct{ group *errgroup.Group }

func (f *partSyncs) start(s *Store, p *part) {
	if f.group == nil {
		f.group = &errgroup.Group{}
		f.group.SetLimit(s.cfg.SyncWorkers)
	}
	f.group.Go(func() error { return s.syncPart(p) })
}

func (f *partSyncs) wait() error {
	if f.group == nil {
		return nil
	}
	return f.group.Wait()
}

// syncPart syncs the file to which a part has been written.
func (s *Store) syncPart(p *part) error {
	if err := s.syncDirEntry(p.seg); err != nil {
		return err
	}
	if err := s.syncSegment(p.seg, p.file, SyncDirect); err != nil {
		return fmt.Errorf("segment %v: %w", p.seg.meta.ID, err)
	}
	return nil
}

// collectSynced schedules marks for the segments that were synced outside a group commit. It reads their synced length only
// now, between two group commits, because a truncation may have lowered it since.
func (w *writer) collectSynced() {
	segments, bytes := w.s.queue.takeSynced()
	for _, g := range segments {
		if g.removed.Load() {
			continue
		}
		g.mu.Lock()
		w.unmarked[g] = g.checkpointed.tip
		g.mu.Unlock()
	}
	if len(segments) > 0 {
		w.noteUnproven(bytes)
	}
}

// writeJournal appends the entries of the current group commit to the journal and syncs it.
func (w *writer) writeJournal() error {
	if w.pos+w.round.size() > w.cur.size {
		return fmt.Errorf("group commit of %d bytes unexpectedly does not fit in journal file %s", w.round.size(), w.cur.name)
	}
	b := w.round.finish(w.s.id, w.generation, w.seq)
	err := w.retryOverwrite(func() error {
		_, err := w.cur.f.WriteAt(b, w.pos)
		return err
	})
	if err != nil {
		return fmt.Errorf("write %s: %w", w.cur.name, err)
	}
	began := time.Now()
	if err := w.cur.f.SyncData(); err != nil {
		return fmt.Errorf("%s: %w", w.cur.name, asSyncError(err))
	}
	took := time.Since(began)
	w.pace.recordSync(took)
	w.s.cfg.Observer.Synced(SyncJournal, took)
	w.pos += int64(len(b))
	w.seq++
	w.s.written.Store(w.seq)
	if !w.spareRequested && w.pos >= w.cur.size/16 {
		w.spareRequested = true
		w.s.makeSpare()
	}
	if w.round.count > 0 {
		w.noteUnproven(0)
	}
	return nil
}

// closeTimeout is how long a closing store waits for a free journal file.
const closeTimeout = 10 * time.Second

// reserveJournalSpace ensures that the group commit will fit in the journal before any of it is written. If
// necessary it switches to the next journal file, waiting for a checkpoint to free one. If no checkpoint can
// complete, it returns the cause as its first result, and the rest of the current file is kept for deletions
// and for critical segments such as the catalog's log. The second result is any other error.
func (w *writer) reserveJournalSpace() (starved, err error) {
	if w.cur != nil && w.pos+w.maxRoundSize() <= w.cur.size {
		return nil, nil
	}
	err = w.rotate()
	if errors.Is(err, errStarved) {
		return err, nil
	}
	return nil, err
}

// maxRoundSize returns an upper bound on the size of the current group commit in the journal. It does not count
// the entries that record how far segment files have been synced. Batches take at most half a journal file,
// because larger writes bypass the journal, and queue.dequeue limits the number of other entries.
func (w *writer) maxRoundSize() int64 {
	batches, others := int64(0), int64(0)
	for i := range w.ops {
		if o := &w.ops[i]; o.kind.structural() {
			others += maxEntryOverhead
		} else {
			batches += int64(len(o.batch)) + maxEntryOverhead
		}
	}
	return min(batches, w.cur.size/2) + others + 2*blockSize
}

// maxEntryOverhead is an upper bound on the size of a journal entry, excluding its batches.
const maxEntryOverhead = 128

// rotate switches to a free journal file and requests a checkpoint of the earlier ones. If no file is free, it
// waits for the checkpoint. It returns errStarved if the checkpoint runs out of resources, or if the store is
// closing and closeTimeout expires.
func (w *writer) rotate() error {
	if w.cur != nil && !w.s.postponesCheckpoint(w.generation) {
		w.s.checkpoints.request(checkpointRequest{through: w.generation, seq: w.seq})
	}
	waited := false
	closing, giveUp := w.s.closeRequested, (<-chan time.Time)(nil)
	for {
		if next := w.files.acquire(w.generation + 1); next != nil {
			if w.cur != nil {
				w.cur.end = w.pos
			}
			w.generation++
			w.cur, w.pos, w.firstSeq, w.spareRequested = next, 0, w.seq, false
			return nil
		}
		if !waited {
			w.s.cfg.Observer.Limit("journal_files")
			waited = true
		}
		select {
		case <-w.files.freed:
		case starved := <-w.s.checkpoints.starved:
			if w.cur != nil && w.s.checkpoints.withdraw(checkpointRequest{through: w.generation - 1, seq: w.firstSeq}) {
				return starved
			}
		case <-w.s.checkpoints.failed:
			return w.s.checkpoints.err
		case <-closing:
			closing, giveUp = nil, time.After(closeTimeout)
		case <-giveUp:
			w.pos = w.cur.size // stop using this file: the checkpoint may still finish and free it
			return status.New(status.DiskFull, "the store is closing: %w", errStarved)
		}
	}
}

// addMarks adds journal entries (marks) that record how far earlier group commits have synced segment files
// directly. It does so only if this commit writes to the journal anyway, or if MarkInterval or MarkBytes has
// been reached.
func (w *writer) addMarks(now time.Time) {
	due := !w.unmarkedSince.IsZero() &&
		(now.Sub(w.unmarkedSince) >= w.s.cfg.MarkInterval || w.unmarkedBytes >= w.s.cfg.MarkBytes)
	if w.round.empty() && !due {
		return
	}
	if w.round.empty() && w.pos+2*blockSize > w.cur.size {
		w.unmarkedSince = now // the journal is full; retry later
		return
	}
	w.round.proof = true
	w.unmarkedSince, w.unmarkedBytes = time.Time{}, 0
	for g, t := range w.unmarked {
		if w.pos+w.round.size()+2*blockSize > w.cur.size {
			w.unmarkedSince = now
			return
		}
		w.round.tip(entryMark, g.instance, &t)
		delete(w.unmarked, g)
	}
}

// noteUnproven starts the Config.MarkInterval timer, which limits how long data can be durable without recovery
// being able to tell so from the journal. For data synced directly to a segment file, the journal must record
// the synced length. For data in the journal, another group commit must follow it.
func (w *writer) noteUnproven(bytes int) {
	w.unmarkedBytes += int64(bytes)
	if w.unmarkedSince.IsZero() {
		w.unmarkedSince = time.Now()
	}
}
