// Package archive copies a cluster to a directory or a bucket, and restores a cluster from the copy. A backup consists
// of the segments' bytes, as the brokers store them, and a manifest with the matching catalog. FORMAT.md describes the
// files. `quire backup` uses the package for self-contained backups, and a broker for its recovery manifests, which
// refer to the segments that are in the cluster's bucket already.
//
// A manifest is written only after everything that it references is durable. All data that is read back is
// verified against the checksum chain in the catalog. A cluster restore is atomic: the data directory either
// matches one manifest or cannot be opened.
package archive

import (
	"context"
	"io"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// Repository holds the backups of one cluster.
type Repository struct {
	files medium
	// Waiting, if not nil, is called when the repository starts to wait for another process's lock.
	Waiting func()
	// mayPrune, if not nil, is Guard.MayPrune.
	mayPrune func(context.Context) (bool, error)
}

// String returns the repository's path or URL.
func (d *Repository) String() string { return d.files.locate() }

// Names returns the names of the backups, oldest first, without reading their manifests.
func (d *Repository) Names(ctx context.Context) ([]string, error) { return d.names(ctx) }

// The directories of a repository.
const (
	manifestDir = "manifests"
	segmentDir  = "segments"
	// pendingDir holds an empty marker file, named by topic ID, for each topic that is being restored into a running
	// cluster.
	pendingDir = "restoring"
)

// medium stores the files of a repository. A missing file is an error that matches fs.ErrNotExist.
type medium interface {
	// locate returns the path or URL of a file, for messages.
	locate(elem ...string) string
	// list returns the names of the files in dir. A missing directory is empty.
	list(ctx context.Context, dir string) ([]string, error)
	// readFile returns the contents of a file of at most maxManifest bytes.
	readFile(ctx context.Context, dir, name string) ([]byte, error)
	// writeFile creates a file atomically and durably.
	writeFile(ctx context.Context, dir, name string, data []byte) error
	// remove deletes a file. The removal is durable after sync.
	remove(ctx context.Context, dir, name string) error
	sync(dir string) error
	// parallelism returns how many files should be read or removed at the same time.
	parallelism() int

	// openSegment returns a reader for a segment's batches after g.skip, and their location for messages. If readAhead is set, it
	// may use more memory to read faster.
	openSegment(ctx context.Context, g storedSegment, readAhead bool) (io.ReadCloser, string, error)
	// acquire locks a directory, which it creates if necessary. It returns a lockedError if another process has the lock.
	acquire(ctx context.Context, dir string, waiting func()) (lock, error)
	// beginBackup locks the repository and returns the destination of the job's segments.
	beginBackup(ctx context.Context, job *backupJob) (destination, error)
}

// lock grants one process exclusive access to a repository or to one of its directories.
type lock interface {
	// check returns an error unless the lock is still held. Call it before deleting a file or writing a manifest.
	check(ctx context.Context) error
	io.Closer
}

// destination stores the segments of one backup. Its methods return errChain if the stored data of a segment differs
// from the cluster's.
type destination interface {
	lock
	// prepare is called once, before any segment is copied. It fails if it can tell that there is too little space.
	prepare(ctx context.Context, state *catalog.State) error
	// complete reports whether a sealed segment needs no copying.
	complete(ctx context.Context, g *catalog.SealedSegment) (bool, error)
	// resume returns how much of a segment, up to q.End, is stored already, and a writer for the rest.
	resume(ctx context.Context, open *catalog.OpenSegment, q Span) (walker, segmentWriter, error)
	// flush makes all segments durable, and records in the summary where they are.
	flush(a *Summary, state *catalog.State) error
	// unneeded returns the names of the files in segmentDir that hold batches and are not in needed.
	unneeded(ctx context.Context, needed map[string]bool) ([]string, error)
}

// segmentWriter stores the next batches of a segment.
type segmentWriter interface {
	// write stores verified batches. after is the position at their end.
	write(batches []byte, after walker) error
	// finish is called after the last write, if the copy succeeded.
	finish() error
	io.Closer
}

// storedSegment is the part of a sealed segment that a backup has, and its location.
type storedSegment struct {
	*catalog.SealedSegment
	// lost is the number of records at the end of the segment that no broker had when the backup was taken.
	lost uint64
	// pieces hold the batches if the manifest has version 2. Otherwise they are in one file.
	pieces []piece
	// tiered is set if the batches were not copied and must be read from the segment's object in the cluster's bucket.
	tiered bool
	// skip is the size of the batches that the reader has already, and resume is the position after them.
	skip   uint64
	resume position
}

// names returns the files in segmentDir that hold the segment.
func (g storedSegment) names() (names []string) {
	if len(g.pieces) == 0 {
		return []string{segmentName(g.ID)}
	}
	for _, p := range g.pieces {
		names = append(names, p.name(g.ID))
	}
	return names
}

// Span identifies the batches of a segment from offset From to offset End. If End is 0, they end at the commit offset.
type Span struct {
	Topic     ident.TopicID
	Range     ident.RangeID
	Segment   ident.SegmentID
	From, End ident.Offset
}
