package archive

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// dirDestination stores each segment in one file, which later backups extend.
type dirDestination struct {
	*directory
	lock
	job *backupJob
}

func (d *directory) beginBackup(ctx context.Context, job *backupJob) (destination, error) {
	if _, err := d.fs.Stat(d.locate("STORE")); err == nil {
		return nil, status.New(status.InvalidArgument,
			"%s is a broker's data directory: choose a separate directory for backups", d.path)
	}
	for _, part := range []string{manifestDir, segmentDir} {
		if err := makeDir(d.fs, d.locate(part)); err != nil {
			return nil, WrapOSError("create "+d.locate(part), err)
		}
	}
	held, err := d.acquire(ctx, "", nil)
	return &dirDestination{d, held, job}, err
}

// prepare fails if the missing segments do not fit on the disk. Open segments are not counted, because their size is
// unknown.
func (d *dirDestination) prepare(_ context.Context, state *catalog.State) error {
	var missing uint64
	for g := range d.job.segmentsToCopy(state) {
		there, err := d.has(g.ID, g.End)
		if err != nil {
			return err
		}
		if !there {
			missing += g.Bytes
		}
	}
	if d.job.cfg.Reread {
		clear(d.job.have)
	}
	return checkFreeSpace(d.fs, d.path, missing)
}

func (d *dirDestination) complete(ctx context.Context, g *catalog.SealedSegment) (bool, error) {
	if there, err := d.has(g.ID, g.End); err != nil || !there {
		return false, err
	}
	have := d.job.have[g.ID]
	matches := have.Digest == g.Digest
	if have.End != g.End { // the copy is longer, since a power failure truncated the segment
		matches = d.job.read(ctx, storedSegment{SealedSegment: g}, false, func([]byte) error { return nil }) == nil
	}
	if !matches {
		return false, errChain
	}
	return true, nil
}

// has reports whether the segment is already stored up to end. The file's size alone is not proof, because an
// interrupted copy can leave a file with the right length but without the data.
func (d *dirDestination) has(id ident.SegmentID, end ident.Offset) (bool, error) {
	have, ok := d.job.have[id]
	if !ok || have.End < end {
		return false, nil
	}
	info, err := d.fs.Stat(d.locate(segmentDir, segmentName(id)))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, err
	}
	return uint64(info.Size()) >= have.Bytes, nil
}

func (d *dirDestination) resume(ctx context.Context, open *catalog.OpenSegment, q Span) (walker, segmentWriter, error) {
	file, err := d.fs.OpenReadWrite(d.locate(segmentDir, segmentName(open.ID)), vfs.WriteCategoryUnspecified)
	if err != nil {
		return walker{}, nil, err
	}
	w, err := d.resumePoint(ctx, open, q, file)
	if err != nil {
		return w, nil, errors.Join(err, file.Close())
	}
	return w, segmentFile{file}, nil
}

// resumePoint returns how much of a segment, up to q.End, is already in file. A prefix that is known to be
// durable is not read again. Its last batch is compared with the cluster's in either case.
func (d *dirDestination) resumePoint(ctx context.Context, open *catalog.OpenSegment, q Span, file io.Reader) (walker, error) {
	have := d.job.have[open.ID]
	there, err := d.has(open.ID, have.End)
	if !there || err != nil || have.End > q.End {
		w, err := validPrefix(open, q.End, file)
		if err == nil && w.end > open.Base {
			err = d.job.compareLastBatch(ctx, q, w.position())
		}
		return w, err
	}
	w := walker{open.Epoch, have.End, have.Digest, have.Users, have.Bytes, have.LastTime}
	return w, d.job.compareLastBatch(ctx, q, w.position())
}

// segmentFile implements segmentWriter by extending the segment's file in a backup directory.
type segmentFile struct{ vfs.File }

func (f segmentFile) write(batches []byte, after walker) error {
	_, err := f.WriteAt(batches, int64(after.bytes)-int64(len(batches)))
	return err
}

func (f segmentFile) finish() error { return f.Sync() }

func (d *dirDestination) flush(*Summary, *catalog.State) error { return d.sync(segmentDir) }

func (d *dirDestination) unneeded(ctx context.Context, needed map[string]bool) ([]string, error) {
	files, err := d.list(ctx, segmentDir)
	return slices.DeleteFunc(files, func(file string) bool { return needed[file] || !strings.HasSuffix(file, segmentSuffix) }), err
}
