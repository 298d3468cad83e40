package archive

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// errSegmentGone means that compaction or retention removed a segment before it could be copied.
var errSegmentGone = errors.New("compaction or retention removed a segment before it could be copied")

// maxCopyAttempts limits how often the copy of a topic is restarted because segments were removed.
const maxCopyAttempts = 20

// copyRanges copies all ranges of a topic. It continues after a range that has lost a segment, so that little is left for the next cut.
func (c *backupJob) copyRanges(ctx context.Context, state *catalog.State, t *catalog.Topic) (gone error) {
	for _, r := range t.Ranges {
		if err := c.copyRange(ctx, state, t, r); errors.Is(err, errSegmentGone) {
			gone = err
		} else if err != nil {
			return err
		}
	}
	return gone
}

// copyRange copies a range's segments, newest first. If retention removes the oldest ones meanwhile, the backup
// omits them; the caller must check that they were not replaced instead. In a compacted log and in a log of Redis
// streams, the live records of a removed segment were rewritten elsewhere and are still needed, so errSegmentGone is returned.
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
// totals of the copy. The parameter "sealed" is nil for a segment that is still being written; see endOf.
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
				err = c.rolledBackError(t)
			}
			c.progress(sealed.Bytes)
			return sealed.Seal, err
		}
		q.End = sealed.End
	} else {
		var err error
		if q.End, err = c.endOf(ctx, q); err == nil {
			err = c.checkNotShortened(t, open.ID, q.End)
		}
		if err != nil || q.End <= q.From {
			return catalog.EmptySeal(*open), err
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
		return seal, c.rolledBackError(t)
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

// endOf returns the offset up to which an open segment is copied: its end in the cut, or else its commit offset.
func (c *backupJob) endOf(ctx context.Context, q Span) (ident.Offset, error) {
	if end, ok := c.cutEnds[q.Segment]; ok {
		return end, nil
	}
	q.From = math.MaxUint64 // request only the commit offset, without data
	answer, err := c.records(ctx, q)
	if err == nil && answer.Gone {
		err = errSegmentGone
	}
	return answer.End, err
}

// records reads from the cluster. Its errors are of type sourceError.
func (c *backupJob) records(ctx context.Context, q Span) (logreader.RawChunk, error) {
	answer, err := c.from.Records(ctx, q)
	if err != nil {
		err = sourceError{err}
	}
	return answer, err
}

// refersTo reports whether segment g need not be copied, because the job writes a recovery manifest, which can refer to
// the segment's tiered object in the cluster's bucket.
func (c *backupJob) refersTo(g *catalog.SealedSegment) bool {
	return c.cfg.recovery && g.Object.Committed()
}

// compareLastBatch returns errChain unless the cluster has a batch of the segment that ends at the given position.
func (c *backupJob) compareLastBatch(ctx context.Context, q Span, end position) error {
	q.From, q.End = end.offset-1, end.offset
	answer, err := c.records(ctx, q)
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
		answer, err := c.records(ctx, q)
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
