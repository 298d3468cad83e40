package storage

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

// The journal keeps a copy of each small write until its file is reused that far, which may never happen. A wipe
// removes those copies without taking any file away from the writer:
//
//  1. The writer starts a new generation at its position in the current file, and requests a checkpoint of the earlier ones.
//  2. Once the manifest is durable, recovery needs only the rounds written since. All other blocks are overwritten with zeros.
//
// Each step of the second phase runs between two group commits, so the writer cannot reach or reuse its blocks meanwhile. Its sync
// runs there too: a concurrent sync of the same file could consume the error that the writer's own must report.
//
// Switching to a free file first would need a second file, and stall the writer of a store that has none.

const (
	// wipeStepBytes is how much of a journal file is wiped between two group commits.
	wipeStepBytes = 256 << 10
	// wipePollInterval is how often a wipe checks whether its checkpoint is complete.
	wipePollInterval = 10 * time.Millisecond
)

// wipeState tracks whether the journal may hold data of deleted segments.
type wipeState struct {
	// deletions counts the deleted segments. It starts at 1, which stands for those of earlier processes.
	deletions atomic.Uint64
	// checkpointed is the last generation that a manifest of this process covers.
	checkpointed atomic.Uint64

	mu chanMutex // held during a wipe
	// wiped is the count of deletions at the start of the last complete wipe.
	wiped uint64
}

func (w *wipeState) init() {
	w.mu = make(chanMutex, 1)
	w.deletions.Store(1)
}

// journalPosition is the place at which a generation begins.
type journalPosition struct {
	generation uint64
	offset     int64
}

// Wipe returns once the directory holds no data of the segments that were deleted before the call, except in the files that
// Quarantined lists. It does no I/O if no segment was deleted since the last wipe. Appends continue meanwhile.
func (s *Store) Wipe(ctx context.Context) error {
	s.wipes.mu.lock()
	defer s.wipes.mu.unlock()
	if deletions := s.wipes.deletions.Load(); deletions != s.wipes.wiped {
		if err := s.wipeJournal(ctx); err != nil {
			return fmt.Errorf("wipe the journal: %w", err)
		}
		s.wipes.wiped = deletions
	}
	if left := s.remover.remaining(); len(left) > 0 {
		return fmt.Errorf("the file %s cannot be removed yet: close any program that has it open", left[0])
	}
	return nil
}

// Quarantined reports whether the directory has damaged files that a repair has set aside, and returns their directory.
func (s *Store) Quarantined() (dir string, some bool) {
	names, _ := s.fs.List(s.path(damagedDir)) // the directory normally does not exist
	return s.path(damagedDir), len(names) > 0
}

func (s *Store) wipeJournal(ctx context.Context) error {
	var start journalPosition
	var written bool
	err := s.betweenRounds(func(w *writer) error {
		s.background.Add(1) // keeps the files open
		start, written = w.beginGeneration()
		return nil
	})
	if err != nil {
		return err
	}
	defer s.background.Done()
	for written && s.wipes.checkpointed.Load() < start.generation-1 {
		if err := s.pause(ctx, wipePollInterval); err != nil {
			return fmt.Errorf("wait for a checkpoint: %w", err)
		}
	}
	s.files.mu.Lock()
	files := slices.Clone(s.files.all)
	s.files.mu.Unlock()
	for _, jf := range files {
		if err := s.wipeFile(ctx, jf, start); err != nil {
			return fmt.Errorf("%s: %w", jf.name, err)
		}
	}
	return nil
}

// betweenRounds calls f while no group commit is running, unless the store is closing or has failed.
func (s *Store) betweenRounds(f func(*writer) error) error {
	w := s.writer
	w.roundMu.lock()
	defer w.roundMu.unlock()
	switch {
	case s.closing():
		return errClosed
	case s.broken.Load():
		return errBroken
	}
	return f(w)
}

// pause sleeps, and returns an error if ctx is done or the store stops first.
func (s *Store) pause(ctx context.Context, d time.Duration) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-s.closeRequested:
		return errClosed
	case <-s.failed:
		return s.err
	}
}

// beginGeneration is like rotate, but stays in the current file. It returns the start of the new generation, and
// reports whether this process has written an earlier one.
func (w *writer) beginGeneration() (start journalPosition, written bool) {
	if w.cur == nil {
		return journalPosition{generation: w.generation + 1}, false
	}
	ended := checkpointRequest{through: w.generation, seq: w.seq}
	w.generation, w.firstSeq = w.generation+1, w.seq
	w.files.mu.Lock()
	w.cur.generation = w.generation // before the request, or the checkpoint would free the file
	w.files.mu.Unlock()
	w.s.checkpoints.request(ended)
	return journalPosition{w.generation, w.pos}, true
}

// wipeFile zeroes the blocks of a journal file that were written before start. It only reads those that are zero already.
func (s *Store) wipeFile(ctx context.Context, jf *journalFile, start journalPosition) error {
	info, err := jf.f.Stat() // the file is longer than jf.size if the configured size was lowered
	if err != nil {
		return err
	}
	found, zeros := make([]byte, wipeStepBytes), make([]byte, wipeStepBytes)
	for at := int64(0); at < info.Size(); at += wipeStepBytes {
		n := min(wipeStepBytes, info.Size()-at)
		if got, _ := jf.f.ReadAt(found[:n], at); bytes.Equal(found[:got], zeros[:n]) {
			continue
		}
		began := time.Now()
		if err := s.betweenRounds(func(w *writer) error { return w.zeroUnneeded(jf, start, at, zeros[:n]) }); err != nil {
			return err
		}
		if err := s.pause(ctx, time.Since(began)); err != nil {
			return err
		}
	}
	// A killed process may have left zeros only in the page cache.
	return s.betweenRounds(func(w *writer) error { return w.syncWiped(jf) })
}

// zeroUnneeded writes zeros to a journal file at the given offset, and skips the rounds that were written from start on.
func (w *writer) zeroUnneeded(jf *journalFile, start journalPosition, at int64, zeros []byte) error {
	from, to := w.neededSpan(jf, start)
	end := at + int64(len(zeros))
	for _, span := range [][2]int64{{at, min(end, from)}, {max(at, to), end}} {
		if span[0] >= span[1] {
			continue
		}
		if _, err := jf.f.WriteAt(zeros[:span[1]-span[0]], span[0]); err != nil {
			return err
		}
	}
	return w.syncWiped(jf)
}

// neededSpan returns the part of a journal file that holds the rounds written from start on.
func (w *writer) neededSpan(jf *journalFile, start journalPosition) (from, to int64) {
	w.files.mu.Lock()
	generation := jf.generation
	w.files.mu.Unlock()
	if generation < start.generation {
		return 0, 0
	}
	if generation == start.generation {
		from = start.offset
	}
	if jf == w.cur {
		return from, w.pos
	}
	return from, jf.end
}

// syncWiped syncs a journal file, and stops the store if that fails.
func (w *writer) syncWiped(jf *journalFile) error {
	err := asSyncError(jf.f.SyncData())
	if err != nil {
		w.s.fail(fmt.Errorf("%s: %w", jf.name, err))
	}
	return err
}
