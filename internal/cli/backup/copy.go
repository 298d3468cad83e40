package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/client"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// copyTopics copies all topics in state, except for the excluded ones.
func (c *backupJob) copyTopics(ctx context.Context, state *catalog.State, without []string) error {
	for _, t := range slices.Collect(state.After(catalog.Name{})) {
		if slices.Contains(without, t.Name.Short()) {
			continue
		}
		if err := c.copyTopic(ctx, state, t.Name); err != nil {
			return fmt.Errorf("topic %s: %w", t.Name.Short(), err)
		}
	}
	return nil
}

// errSegmentGone means that compaction or retention removed a segment before it could be copied.
var errSegmentGone = errors.New("compaction or retention removed a segment before it could be copied")

// maxCopyAttempts limits how often the copy of a topic is restarted because segments were removed.
const maxCopyAttempts = 20

// copyTopic copies a topic, restarting from a fresh catalog if a needed segment disappears. A topic that has
// been deleted in the meantime is skipped.
func (c *backupJob) copyTopic(ctx context.Context, state *catalog.State, name catalog.Name) error {
	for range maxCopyAttempts {
		t, ok := state.Lookup(name)
		if !ok {
			return nil
		}
		done, err := c.done, error(nil)
		for _, r := range t.Ranges {
			if err = c.copyRange(ctx, state, t, r); err != nil {
				break
			}
		}
		if err == nil {
			t, _ = state.Topic(t.ID)
			c.topics = append(c.topics, t)
			return nil
		}
		if !errors.Is(err, errSegmentGone) {
			return err
		}
		c.done = done
		if state, _, err = c.catalog(ctx, name.Short(), ""); err != nil {
			return err
		}
	}
	return status.New(status.Overloaded, "retention or compaction deletes segments faster than the backup copies them: raise --rate")
}

// copyRange copies a range's segments, newest first. If retention removes the oldest ones meanwhile, the backup
// omits them. In a compacted log and in a log of Redis streams, the live records of a removed segment were
// rewritten elsewhere and are still needed, so errSegmentGone is returned.
func (c *backupJob) copyRange(ctx context.Context, state *catalog.State, t *catalog.Topic, r *catalog.Range) error {
	if r.Open != nil {
		seal, err := c.copySegment(ctx, t, r, r.Open, nil)
		if err != nil {
			return err
		}
		c.ends[r.Open.ID] = seal
	}
	for i := len(r.Segments) - 1; i >= 0; i-- {
		g := &r.Segments[i]
		_, err := c.copySegment(ctx, t, r, &g.OpenSegment, g)
		if errors.Is(err, errSegmentGone) && !t.Type.Compacts() && !t.RewritesStreams() {
			return state.TrimThrough(t.ID, r.ID, g.ID)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// copySegment ensures that a segment is in the backup directory, and returns the end offset, checksum and
// totals of the copy. The parameter "sealed" is nil for a segment that is still being written, which is copied
// up to its commit offset.
func (c *backupJob) copySegment(
	ctx context.Context, t *catalog.Topic, r *catalog.Range, open *catalog.OpenSegment, sealed *catalog.SealedSegment,
) (catalog.Seal, error) {
	q := client.BackupPart{Topic: t.ID[:], Log: uint64(r.ID), File: uint64(open.ID), From: uint64(open.Base), FollowsRewrites: true}
	if sealed != nil {
		if there, err := c.has(open.ID, sealed.End); err != nil || there {
			if err == nil && !c.matchesStored(sealed) {
				err = c.rolledBackError(open.ID)
			}
			c.progress(sealed.Bytes)
			return sealed.Seal, err
		}
		q.End = uint64(sealed.End)
	} else {
		ask := q
		ask.From = math.MaxUint64 // request only the commit offset, without data
		answer, err := c.from.BackupRecords(ctx, ask)
		if err != nil {
			return catalog.Seal{}, err
		}
		if answer.Gone {
			return catalog.Seal{}, errSegmentGone
		}
		if q.End = answer.End; q.End <= q.From {
			return catalog.EmptySeal(*open), nil
		}
	}
	w, err := c.fetch(ctx, open, q)
	seal := w.seal(open)
	if errors.Is(err, errLost) {
		if sealed == nil {
			return seal, nil
		}
		c.lost[open.ID] = Lost{t.Name.Short(), open.ID, w.end, w.chain, uint64(sealed.End - w.end)}
		return sealed.Seal, nil
	}
	if errors.Is(err, errChain) {
		return seal, c.rolledBackError(open.ID)
	}
	if err != nil {
		return seal, fmt.Errorf("segment %v: %w", open.ID, err)
	}
	if sealed != nil && (seal.End != sealed.End || seal.Digest != sealed.Digest) {
		return seal, status.New(status.DataCorrupt,
			"segment %v ends at %d with digest %016x, but was sealed at %d with digest %016x",
			open.ID, seal.End, seal.Digest, sealed.End, sealed.Digest)
	}
	return seal, nil
}

// matchesStored reports whether the stored copy of g matches the cluster's segment.
func (c *backupJob) matchesStored(g *catalog.SealedSegment) bool {
	if have := c.have[g.ID]; have.End == g.End {
		return have.Digest == g.Digest
	}
	return c.read(g, func([]byte) error { return nil }) == nil // the copy is longer, since a power failure truncated the segment
}

// rolledBackError returns the error for a segment ID that the cluster has reused since the last backup. That
// happens if the cluster was rolled back, for example to a disk snapshot, and continued from there.
func (c *backupJob) rolledBackError(id ident.SegmentID) error {
	return status.New(status.InvalidArgument,
		"%s has backups from before the cluster was rolled back, and segment %v now has different contents: choose "+
			"another directory", c.path, id)
}

// has reports whether the segment is already stored up to end. The file's size alone is not proof, because an
// interrupted copy can leave a file with the right length but without the data.
func (c *backupJob) has(id ident.SegmentID, end ident.Offset) (bool, error) {
	have, ok := c.have[id]
	if !ok || have.End < end {
		return false, nil
	}
	info, err := c.fs.Stat(c.at(segmentDir, segmentName(id)))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	}
	return uint64(info.Size()) >= have.Bytes, nil
}

// resumePoint returns how much of a segment, up to q.End, is already in file. A prefix that is known to be
// durable is not read again; instead its last batch is compared with the cluster's.
func (c *backupJob) resumePoint(ctx context.Context, open *catalog.OpenSegment, q client.BackupPart, file io.Reader) (walker, error) {
	have := c.have[open.ID]
	there, err := c.has(open.ID, have.End)
	if !there || err != nil || have.End > ident.Offset(q.End) {
		return validPrefix(open, ident.Offset(q.End), file)
	}
	w := walker{open.Epoch, have.End, have.Digest, have.Users, have.Bytes, have.LastTime}
	q.From, q.End = uint64(have.End)-1, uint64(have.End)
	answer, err := c.from.BackupRecords(ctx, q)
	if err != nil || answer.Gone || answer.Lost {
		return w, err // the caller's next request gets the same response
	}
	h, err := batch.ParseHeader(answer.Batches)
	if err == nil && (h.End() != have.End || int(h.Size) != len(answer.Batches) || batch.NextChain(answer.Batches) != have.Digest) {
		err = errChain
	}
	return w, err
}

// progress adds to the count of stored bytes and reports it to the Progress callback. The reported total covers
// only sealed segments.
func (c *backupJob) progress(bytes uint64) {
	if c.done += bytes; c.cfg.Progress != nil && c.all > 0 {
		c.cfg.Progress(min(c.done, c.all), c.all)
	}
}

// errLost means that the tail of a segment was abandoned by a repair or lost in a power failure.
var errLost = errors.New("the end of the segment is missing on all brokers")

// fetch copies the missing part of a segment to its file and syncs it. If it returns errLost, the file holds
// everything that still exists.
func (c *backupJob) fetch(ctx context.Context, open *catalog.OpenSegment, q client.BackupPart) (w walker, err error) {
	file, err := c.fs.OpenReadWrite(c.at(segmentDir, segmentName(open.ID)), vfs.WriteCategoryUnspecified)
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	if w, err = c.resumePoint(ctx, open, q, file); err != nil {
		return w, err
	}
	c.progress(w.bytes)
	lost := false
	for w.end < ident.Offset(q.End) && !lost {
		q.From = uint64(w.end)
		answer, err := c.from.BackupRecords(ctx, q)
		switch {
		case err != nil:
			return w, err
		case answer.Gone:
			return w, errSegmentGone
		case answer.Lost:
			lost = true
		case len(answer.Batches) == 0:
			return w, errIncomplete
		}
		at := int64(w.bytes)
		for rest := answer.Batches; len(rest) > 0; {
			n, err := w.next(rest)
			if err != nil {
				return w, err
			}
			rest = rest[n:]
		}
		if _, err := file.WriteAt(answer.Batches, at); err != nil {
			return w, err
		}
		c.copied += uint64(len(answer.Batches))
		c.progress(uint64(len(answer.Batches)))
		if err := c.pace.wait(ctx, len(answer.Batches)); err != nil {
			return w, err
		}
	}
	if err := file.Sync(); err != nil {
		return w, err
	}
	if lost {
		return w, errLost
	}
	c.have[open.ID] = w.seal(open)
	return w, nil
}
