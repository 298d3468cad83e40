package archive

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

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
		if state, _, err = c.from.Catalog(ctx, name.Short()); err != nil {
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

// copySegment ensures that a segment is in the repository, and returns the end offset, checksum and
// totals of the copy. The parameter "sealed" is nil for a segment that is still being written, which is copied
// up to its commit offset.
func (c *backupJob) copySegment(
	ctx context.Context, t *catalog.Topic, r *catalog.Range, open *catalog.OpenSegment, sealed *catalog.SealedSegment,
) (catalog.Seal, error) {
	q := Span{Topic: t.ID, Range: r.ID, Segment: open.ID, From: open.Base}
	if sealed != nil {
		if c.refersTo(sealed) {
			if end, _, digest := sealed.ObjectEnd(sealed.Object); end < sealed.End {
				c.lost[open.ID] = Lost{t.Name.Short(), open.ID, end, digest, uint64(sealed.End - end)}
			}
			return sealed.Seal, nil
		}
		if there, err := c.to.complete(ctx, sealed); err != nil || there {
			if errors.Is(err, errChain) {
				err = c.rolledBackError(open.ID)
			}
			c.progress(sealed.Bytes)
			return sealed.Seal, err
		}
		q.End = sealed.End
	} else {
		ask := q
		ask.From = math.MaxUint64 // request only the commit offset, without data
		answer, err := c.from.Records(ctx, ask)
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

// AsksOnlyForEnd reports whether the span is a request for the commit offset of an open segment, without data.
func (q Span) AsksOnlyForEnd() bool { return q.From == math.MaxUint64 }

// refersTo reports whether segment g need not be copied, because the job writes a recovery manifest, which can refer to
// the segment's tiered object in the cluster's bucket.
func (c *backupJob) refersTo(g *catalog.SealedSegment) bool {
	return c.cfg.recovery && g.Object.Committed()
}

// rolledBackError returns the error for a segment ID that the cluster has reused since the last backup. That
// happens if the cluster was rolled back, for example to a disk snapshot, and continued from there.
func (c *backupJob) rolledBackError(id ident.SegmentID) error {
	return status.New(status.InvalidArgument,
		"%s has backups from before the cluster was rolled back, and segment %v now has different contents: choose "+
			"another directory or prefix", c.Repository, id)
}

// compareLastBatch returns errChain unless the cluster has a batch of the segment that ends at the given position.
func (c *backupJob) compareLastBatch(ctx context.Context, q Span, end position) error {
	q.From, q.End = end.offset-1, end.offset
	answer, err := c.from.Records(ctx, q)
	if err != nil || answer.Gone || answer.Lost {
		return err // the caller's next request gets the same response
	}
	h, err := batch.ParseHeader(answer.Batches)
	if err == nil && (h.End() != end.offset || int(h.Size) != len(answer.Batches) || batch.NextChain(answer.Batches) != end.digest) {
		err = errChain
	}
	return err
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

// fetch copies the part of a segment that the repository lacks. If it returns errLost, it has stored all batches before
// the lost tail.
func (c *backupJob) fetch(ctx context.Context, open *catalog.OpenSegment, q Span) (w walker, err error) {
	w, out, err := c.to.resume(ctx, open, q)
	if err != nil {
		return w, err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	c.progress(w.bytes)
	lost := false
	for w.end < q.End && !lost {
		q.From = w.end
		answer, err := c.from.Records(ctx, q)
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
		if err := w.all(answer.Batches); err != nil {
			return w, err
		}
		if err := out.write(answer.Batches, w); err != nil {
			return w, err
		}
		c.copied += uint64(len(answer.Batches))
		c.progress(uint64(len(answer.Batches)))
		if err := c.pace.Wait(ctx, len(answer.Batches)); err != nil {
			return w, err
		}
	}
	if err := out.finish(); err != nil {
		return w, err
	}
	if lost {
		return w, errLost
	}
	c.have[open.ID] = w.seal(open)
	return w, nil
}
