package storage

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/format/batch"
)

// replay applies the journal's entries to the segments. If the journal mentions more segments than FileLimit
// allows to be open, replay makes several passes, each for a subset of the segments.
func (r *recoverer) replay() error {
	if err := r.forEachEntry(r.prescan); err != nil {
		return err
	}
	groups := slices.Collect(slices.Chunk(slices.Sorted(maps.Keys(r.named)), r.s.cfg.FileLimit))
	for i, group := range groups {
		err := r.forEachEntry(func(e *entry, n int) error {
			if e.instance < group[0] || e.instance > group[len(group)-1] {
				return nil
			}
			return r.apply(e, n)
		})
		if err == nil && i < len(groups)-1 {
			err = r.syncAndClose(group)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// syncAndClose syncs and closes the files of the given segment instances concurrently.
func (r *recoverer) syncAndClose(instances []uint64) error {
	workers := &errgroup.Group{}
	workers.SetLimit(r.s.cfg.SyncWorkers)
	for _, instance := range instances {
		g := r.segs[instance]
		if g == nil || g.f == nil {
			continue
		}
		workers.Go(func() error {
			err := asSyncError(g.f.SyncData())
			if cerr := g.f.Close(); err == nil {
				err = cerr
			}
			g.f = nil
			return err
		})
	}
	return workers.Wait()
}

// forEachEntry calls fn with each journal entry and its index, in order.
func (r *recoverer) forEachEntry(fn func(*entry, int) error) error {
	var j *journalReader
	defer func() {
		if j != nil {
			j.close()
		}
	}()
	n := 0
	for _, ref := range r.rounds {
		if j == nil || j.name != ref.file {
			if j != nil {
				j.close()
			}
			var err error
			if j, err = openJournal(r.s.fs, r.s.dir, ref.file, r.s.id); err != nil {
				return err
			}
		}
		rd, ok, err := j.round(ref.at)
		if err != nil || !ok {
			return errors.Join(corrupt(ref.file, ref.at, "a journal commit changed during replay"), err)
		}
		for i := range rd.entries {
			if err := fn(&rd.entries[i], n); err != nil {
				return err
			}
			n++
		}
	}
	return nil
}

// prescan is the first pass of replay. It records new segments, truncations and deletions, so that the second
// pass can skip data that a later entry discards.
func (r *recoverer) prescan(e *entry, n int) error {
	r.named[e.instance] = struct{}{}
	if e.kind == entryCreate && r.segs[e.instance] == nil {
		r.segs[e.instance] = &recoveredSegment{
			manifestSegment: manifestSegment{instance: e.instance, meta: e.meta, tip: e.meta.startTip()},
			path:            segmentPath(e.meta.ID, e.instance), fresh: true,
		}
		r.manifest.nextInstance = max(r.manifest.nextInstance, e.instance+1)
	}
	g := r.segs[e.instance]
	switch {
	case g == nil:
	case e.kind == entryTruncate:
		g.truncations = append(g.truncations, truncation{n, e.tip.length})
	case e.kind == entryDelete:
		g.deletedLater = true
	}
	return nil
}

func (r *recoverer) apply(e *entry, n int) error {
	g := r.segs[e.instance]
	if g == nil {
		return nil // the segment has been deleted
	}
	switch e.kind {
	case entryData:
		if g.deletedLater {
			return nil // its file may already have been removed
		}
		return r.replayData(g, e, n)
	case entryMark:
		g.wipe = false
		if e.tip.length > g.tip.length {
			g.tip = e.tip
		}
	case entryTruncate:
		g.tip, g.wipe, g.touched = e.tip, true, true
	case entrySeal:
		g.tip, g.sealed, g.touched = e.tip, true, true
		if g.fresh && !g.deletedLater && e.tip.length == headerSize {
			// Write the file header here: the segment is empty, so the journal has no batches for it whose
			// replay would recreate its file.
			return r.write(g, encodeHeader(r.s.id, g.instance, &g.meta), 0)
		}
	case entryDelete:
		delete(r.segs, e.instance)
		r.dead = append(r.dead, g)
	}
	return nil
}

// replayData rewrites a data entry to its segment file, except for bytes that a later truncation discards, and
// advances the segment's end position. n is the entry's index in the journal.
func (r *recoverer) replayData(g *recoveredSegment, e *entry, n int) error {
	b := e.data
	for _, c := range g.truncations {
		if c.entry > n {
			b = b[:min(int64(len(b)), max(0, c.length-e.pos))]
		}
	}
	g.wipe = false
	if len(b) == 0 {
		return nil
	}
	if err := r.checkFileReaches(g, e.pos); err != nil {
		return err
	}
	if err := r.write(g, b, e.pos); err != nil {
		return err
	}
	r.report.Replayed += int64(len(b))
	if e.pos+int64(len(b)) <= g.tip.length {
		return nil
	}
	at := tip{length: e.pos, first: g.tip.first}
	for len(b) > 0 {
		h, err := batch.ParseHeader(b)
		if err != nil || int(h.Size) > len(b) {
			return corrupt(g.path, at.length, "invalid batch in the journal: %v", err)
		}
		if at.tail.Base == 0 {
			at.tail.UserBefore = h.UserBefore
		}
		at.advance(&h, b[:h.Size])
		b = b[h.Size:]
	}
	g.tip = at
	return nil
}

// checkFileReaches returns a corruption error if the segment's file is shorter than pos. Everything before pos
// was durable when the journal entry for pos was written.
func (r *recoverer) checkFileReaches(g *recoveredSegment, pos int64) error {
	if pos == headerSize {
		return nil
	}
	info, err := r.s.fs.Stat(r.s.path(g.path))
	size := int64(0)
	switch {
	case err == nil:
		size = info.Size()
	case !errors.Is(err, os.ErrNotExist):
		return fmt.Errorf("stat %s: %w", g.path, err)
	}
	for _, p := range g.patches {
		size = max(size, p.at+int64(len(p.b)))
	}
	if size < pos {
		return corrupt(g.path, size, "the file is truncated, expected %d durable bytes", pos)
	}
	return nil
}
