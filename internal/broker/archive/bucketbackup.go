package archive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

const (
	// pieceBytes is the buffered size at which a piece is uploaded. A piece can exceed it by one response from the
	// broker, and is then still too small to need a multipart upload.
	pieceBytes = 8 << 20
	// uploadBytes limits the memory of the uploads in flight. Each counts as at least minUploadBytes, which limits
	// their number to 16.
	uploadBytes    = 24 << 20
	minUploadBytes = uploadBytes / 16
	// Frequent backups of a slowly growing segment would create thousands of pieces. Once a segment ends in
	// maxSmallPieces pieces of less than smallPieceBytes each, their data is copied again as one piece.
	maxSmallPieces  = 32
	smallPieceBytes = 1 << 20
)

// bucketDestination stores segments as pieces. Uploads run in the background, and flush waits for them.
type bucketDestination struct {
	*bucketFiles
	lock
	job *backupJob

	// stored holds the pieces that are in the bucket or are being uploaded. listed holds the names of the pieces and
	// segment files that were in segmentDir when the backup started.
	stored map[ident.SegmentID][]piece
	listed []string

	uploads *errgroup.Group
	// uploading is canceled when an upload fails or the destination is closed.
	uploading context.Context
	cancel    context.CancelFunc
	memory    *semaphore.Weighted
}

func (b *bucketFiles) beginBackup(ctx context.Context, job *backupJob) (_ destination, err error) {
	d := &bucketDestination{
		bucketFiles: b, lock: job.cfg.held, job: job, stored: map[ident.SegmentID][]piece{}, memory: semaphore.NewWeighted(uploadBytes),
	}
	if d.lock == nil {
		if d.lock, err = b.acquire(ctx, "", job.Waiting); err != nil {
			return nil, err
		}
	}
	ctx, d.cancel = context.WithCancel(ctx)
	d.uploads, d.uploading = errgroup.WithContext(ctx)
	return d, nil
}

// Close lets the uploads in flight finish, so that the next backup can use them, and releases the lock.
func (d *bucketDestination) Close() error {
	_ = d.uploads.Wait() // the job has failed already, or flush has returned the error
	d.cancel()
	return d.lock.Close()
}

// prepare lists the pieces in the bucket. A piece counts as missing if its size differs from the size in its name.
func (d *bucketDestination) prepare(ctx context.Context, state *catalog.State) error {
	prefix := d.key(segmentDir, "")
	for o, err := range d.bucket.List(ctx, prefix) {
		if err != nil {
			return wrapBucketError(err)
		}
		name := strings.TrimPrefix(o.Key, prefix)
		id, p, isPiece := parsePieceName(name)
		if isPiece && p.size == uint64(o.Size) {
			d.stored[id] = append(d.stored[id], p)
		}
		if isPiece || strings.HasSuffix(name, segmentSuffix) && !strings.Contains(name, "/") {
			d.listed = append(d.listed, name)
		}
	}
	if d.job.cfg.Reread {
		return d.repair(ctx, state)
	}
	return nil
}

func (d *bucketDestination) piecesUpTo(g *catalog.OpenSegment, end position) ([]piece, bool) {
	pieces := findPieces(g, d.stored[g.ID], func(p position) bool { return p == end })
	return pieces, len(pieces) > 0 || g.Base == end.offset
}

func (d *bucketDestination) complete(_ context.Context, g *catalog.SealedSegment) (bool, error) {
	_, ok := d.piecesUpTo(&g.OpenSegment, position{g.End, g.Digest})
	return ok, nil
}

func (d *bucketDestination) resume(ctx context.Context, open *catalog.OpenSegment, q Span) (walker, segmentWriter, error) {
	pieces := findPieces(open, d.stored[open.ID], func(p position) bool { return p.offset <= q.End })
	w := walkPieces(open, pieces)
	// A recovery manifest is written every minute and covers every range, so skip the comparison for idle ranges.
	if idle := d.job.cfg.recovery && w.end == q.End; len(pieces) > 0 && !idle {
		switch err := d.job.compareLastBatch(ctx, q, w.position()); {
		case errors.Is(err, errChain) && d.job.have[open.ID].End == 0:
			// The pieces were written before the cluster was rolled back, and the last backup does not need them.
			pieces, d.stored[open.ID] = nil, nil
		case err != nil:
			return w, nil, err
		}
	}
	large := len(pieces)
	for large > 0 && pieces[large-1].size < smallPieceBytes {
		large--
	}
	if len(pieces)-large >= maxSmallPieces && w.end < q.End {
		pieces = pieces[:large]
	}
	w = walkPieces(open, pieces)
	return w, &pieceWriter{d: d, id: open.ID, next: piece{from: w.position()}}, nil
}

// pieceWriter implements segmentWriter by buffering batches and uploading them as pieces.
type pieceWriter struct {
	d    *bucketDestination
	id   ident.SegmentID
	next piece
	data []byte
}

func (w *pieceWriter) write(batches []byte, after walker) error {
	w.data = append(w.data, batches...)
	w.next.end, w.next.users, w.next.last, w.next.size = after.position(), after.users, after.last, uint64(len(w.data))
	if len(w.data) < pieceBytes {
		return nil
	}
	return w.finish()
}

func (w *pieceWriter) finish() error {
	p, data := w.next, w.data
	if w.next, w.data = (piece{from: p.end}), nil; len(data) == 0 {
		return nil
	}
	w.d.stored[w.id] = append(w.d.stored[w.id], p)
	return w.d.upload(p.name(w.id), data)
}

func (w *pieceWriter) Close() error { return nil }

// upload stores a file in segmentDir in the background, after waiting for upload memory. It returns an error if an
// earlier upload has failed.
func (d *bucketDestination) upload(name string, data []byte) error {
	weight := int64(min(max(len(data), minUploadBytes), uploadBytes))
	if err := d.memory.Acquire(d.uploading, weight); err != nil {
		return context.Cause(d.uploading)
	}
	d.uploads.Go(func() error {
		defer d.memory.Release(weight)
		return d.writeFile(d.uploading, segmentDir, name, data)
	})
	return nil
}

func (d *bucketDestination) flush(a *Summary, state *catalog.State) error {
	if err := d.uploads.Wait(); err != nil {
		return err
	}
	a.Pieces = map[ident.SegmentID][]piece{}
	for ref := range allSegments(state) {
		g := a.stored(ref.SealedSegment)
		if g.tiered {
			continue
		}
		pieces, ok := d.piecesUpTo(&g.OpenSegment, position{g.End, g.Digest})
		if !ok {
			return fmt.Errorf("topic %s: the uploaded objects do not cover segment %v up to its end at offset %d", ref.topic.Name.Short(), g.ID, g.End)
		}
		if len(pieces) > 0 {
			a.Pieces[g.ID] = pieces
		}
	}
	return nil
}

// unneeded considers only the files that existed when the job started. If a piece that this job uploaded is not needed,
// the next backup prunes it.
func (d *bucketDestination) unneeded(_ context.Context, needed map[string]bool) ([]string, error) {
	return slices.DeleteFunc(d.listed, func(name string) bool { return needed[name] }), nil
}

// repair verifies the pieces of the cluster's segments, including those that a manifest names and the bucket lacks. It
// uploads a damaged piece again under the same name, which repairs all backups that use it.
func (d *bucketDestination) repair(ctx context.Context, state *catalog.State) error {
	names, err := d.job.names(ctx)
	if err != nil {
		return err
	}
	needed, err := d.job.neededFiles(ctx, names)
	if err != nil {
		return err
	}
	all := d.stored
	d.stored = map[ident.SegmentID][]piece{}
	for name := range needed {
		if id, p, ok := parsePieceName(name); ok && !slices.Contains(all[id], p) {
			all[id] = append(all[id], p)
		}
	}
	for t := range state.After(catalog.Name{}) {
		for _, r := range t.Ranges {
			for _, g := range r.All() {
				for _, p := range all[g.ID] {
					intact, err := d.repairPiece(ctx, Span{t.ID, r.ID, g.ID, p.from.offset, p.end.offset}, g.Epoch, p)
					if err != nil {
						return fmt.Errorf("topic %s: %w", t.Name.Short(), err)
					}
					if intact {
						d.stored[g.ID] = append(d.stored[g.ID], p)
					}
				}
			}
		}
	}
	return nil
}

// repairPiece verifies a piece, and copies it again from the cluster if it is damaged or missing. It reports whether
// the piece was intact or is being replaced.
func (d *bucketDestination) repairPiece(ctx context.Context, q Span, epoch ident.Epoch, p piece) (bool, error) {
	start := walker{epoch: epoch, end: p.from.offset, chain: p.from.digest}
	data, err := d.readFile(ctx, segmentDir, p.name(q.Segment))
	if err != nil && !errors.Is(err, fs.ErrNotExist) && status.CodeOf(err) != status.DataCorrupt {
		return false, err
	}
	if w := start; w.all(data) == nil && w.position() == p.end {
		return true, nil
	}
	data = data[:0]
	for w := start; w.position() != p.end; q.From = w.end {
		answer, err := d.job.from.Records(ctx, q)
		if err != nil || len(answer.Batches) == 0 || w.all(answer.Batches) != nil {
			return false, err
		}
		data = append(data, answer.Batches...)
		d.job.copied += uint64(len(answer.Batches))
		if err := d.job.pace.Wait(ctx, len(answer.Batches)); err != nil {
			return false, err
		}
	}
	return true, d.upload(p.name(q.Segment), data)
}
