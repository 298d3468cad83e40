package archive

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"sync"

	"github.com/quirelog/quire/internal/storage/objstore"
	"github.com/quirelog/quire/status"
)

// bucketFiles implements medium by storing a repository's files as objects in a bucket.
type bucketFiles struct {
	bucket objstore.Bucket
	// prefixes maps a directory of the repository to the key prefix of its files. The default is the directory's name.
	prefixes map[string]string
}

// InBucket returns the repository under a bucket's prefix.
func InBucket(bucket objstore.Bucket) *Repository {
	return &Repository{files: &bucketFiles{bucket: bucket}}
}

// IsBucketError reports whether err is a failed request to a bucket. Such an error does not imply damaged data.
func IsBucketError(err error) bool { return errors.As(err, new(*objstore.Error)) }

// wrapBucketError adds a status code to an objstore error, or converts it to fs.ErrNotExist for a missing object.
func wrapBucketError(err error) error {
	var failure *objstore.Error
	switch {
	case !errors.As(err, &failure):
		return err
	case errors.Is(err, objstore.ErrNotFound):
		return fmt.Errorf("%s: %w", failure.URL, fs.ErrNotExist)
	case errors.Is(err, objstore.ErrDenied):
		return status.New(status.NotPermitted, "%w", err)
	}
	// The objstore client has already retried. Mark the error as permanent, so that a Quire client reports the cause
	// instead of retrying silently.
	return status.NewPermanent(status.Unavailable, "%w", err)
}

// key returns the key of a file. With an empty name, it returns the prefix of the directory's files.
func (b *bucketFiles) key(dir, name string) string {
	if prefix, ok := b.prefixes[dir]; ok {
		return prefix + name
	}
	return dir + "/" + name
}

func (b *bucketFiles) locate(elem ...string) string {
	if len(elem) == 0 {
		return b.bucket.String()
	}
	return b.bucket.String() + "/" + b.key(elem[0], path.Join(elem[1:]...))
}

func (b *bucketFiles) list(ctx context.Context, dir string) (names []string, err error) {
	prefix := b.key(dir, "")
	for o, err := range b.bucket.List(ctx, prefix) {
		if err != nil {
			return nil, wrapBucketError(err)
		}
		if name := strings.TrimPrefix(o.Key, prefix); !strings.Contains(name, "/") {
			names = append(names, name)
		}
	}
	return names, nil
}

func (b *bucketFiles) readFile(ctx context.Context, dir, name string) ([]byte, error) {
	o, err := b.bucket.Stat(ctx, b.key(dir, name))
	if err != nil || o.Size == 0 {
		return nil, wrapBucketError(err)
	}
	if o.Size > maxManifest {
		return nil, errTooLarge(b.locate(dir, name))
	}
	data := make([]byte, o.Size)
	n, err := b.bucket.ReadAt(ctx, o.Key, data, 0)
	return data[:n], wrapBucketError(err)
}

func (b *bucketFiles) writeFile(ctx context.Context, dir, name string, data []byte) error {
	return wrapBucketError(b.bucket.Put(ctx, b.key(dir, name), bytes.NewBuffer(data)))
}

func (b *bucketFiles) remove(ctx context.Context, dir, name string) error {
	return wrapBucketError(b.bucket.Delete(ctx, b.key(dir, name)))
}

func (b *bucketFiles) sync(string) error { return nil }

func (b *bucketFiles) parallelism() int { return 4 }

const (
	// extentBytes is the size of the requests that read a large object.
	extentBytes = 8 << 20
	// readAheadExtents is the number of requests that a reader with read-ahead has in flight.
	readAheadExtents = 3
)

// extent is a part of an object.
type extent struct {
	key          string
	offset, size uint64
}

// openSegment implements medium. Besides pieces and tiered objects, it reads whole segment files, which exist if a
// backup directory was copied to the bucket.
func (b *bucketFiles) openSegment(ctx context.Context, g storedSegment, readAhead bool) (io.ReadCloser, string, error) {
	r := &extentReader{bucket: b.bucket, window: 1}
	if r.ctx, r.cancel = context.WithCancel(ctx); readAhead {
		r.window = readAheadExtents
	}
	location := b.locate(segmentDir, pieceDir(g.ID))
	switch {
	case g.tiered:
		r.extents, location = []extent{{key: g.Object.Key(), size: g.Object.IndexAt}}, b.locate()+"/"+g.Object.Key()
	case len(g.pieces) == 0:
		name := segmentName(g.ID)
		r.extents, location = []extent{{key: b.key(segmentDir, name), size: g.Bytes}}, b.locate(segmentDir, name)
	default:
		for _, p := range g.pieces {
			r.extents = append(r.extents, extent{key: b.key(segmentDir, p.name(g.ID)), size: p.size})
		}
	}
	r.extents = skipBytes(r.extents, g.skip)
	return r, location, nil
}

// skipBytes removes the first n bytes from a list of extents, in place.
func skipBytes(extents []extent, n uint64) []extent {
	for ; len(extents) > 0; extents = extents[1:] {
		e := &extents[0]
		if n < e.size {
			e.offset, e.size = e.offset+n, e.size-n
			break
		}
		n -= e.size
	}
	return extents
}

// extentReader reads a list of extents in order, with up to window requests in flight.
type extentReader struct {
	ctx     context.Context
	cancel  context.CancelFunc
	bucket  objstore.Bucket
	window  int
	extents []extent // not yet requested
	pending []chan fetched
	workers sync.WaitGroup
	current fetched
}

// fetched is the result of reading one extent. If the read failed, data holds the bytes that arrived, and Read returns
// err after they have been consumed.
type fetched struct {
	data []byte
	err  error
}

func (r *extentReader) Read(p []byte) (int, error) {
	for len(r.current.data) == 0 {
		if r.current.err != nil {
			return 0, r.current.err
		}
		for len(r.pending) < r.window && len(r.extents) > 0 {
			e, result := r.nextRequest(), make(chan fetched, 1)
			r.pending = append(r.pending, result)
			r.workers.Go(func() { result <- r.fetch(e) })
		}
		if len(r.pending) == 0 {
			return 0, io.EOF
		}
		r.current, r.pending = <-r.pending[0], r.pending[1:]
	}
	n := copy(p, r.current.data)
	r.current.data = r.current.data[n:]
	return n, nil
}

// nextRequest removes the byte range for the next request from r.extents and returns it. Large extents are split
// lazily, because their sizes come from a manifest and may be huge if it is corrupt.
func (r *extentReader) nextRequest() extent {
	e := r.extents[0]
	if e.size < 2*extentBytes { // a piece is a little larger than extentBytes, and should take one request
		r.extents = r.extents[1:]
		return e
	}
	r.extents[0] = extent{e.key, e.offset + extentBytes, e.size - extentBytes}
	return extent{e.key, e.offset, extentBytes}
}

func (r *extentReader) fetch(e extent) fetched {
	if e.size == 0 {
		return fetched{}
	}
	data := make([]byte, e.size)
	n, err := r.bucket.ReadAt(r.ctx, e.key, data, int64(e.offset))
	if err == nil && n < len(data) {
		err = fmt.Errorf("object %s is truncated", e.key)
	}
	return fetched{data[:n], wrapBucketError(err)}
}

func (r *extentReader) Close() error {
	r.cancel()
	r.workers.Wait()
	return nil
}
