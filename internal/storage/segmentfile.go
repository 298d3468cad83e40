package storage

import (
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// segmentFile is an open segment file, together with the batches whose write to it has been deferred; see writeBehind. ReadAt
// includes those batches. The other methods of vfs.File do not, so a caller that appends to the file or relies on a sync of it
// must flush first.
type segmentFile struct {
	vfs.File
	// total counts the deferred bytes of all files.
	total *atomic.Int64

	// mu is held during a flush. It is taken before Segment.mu.
	mu sync.Mutex
	// deferred holds consecutive batches that belong at position start.
	deferred [][]byte
	start    int64
	// bytes is the size of the deferred batches. It is written with mu held.
	bytes atomic.Int64
}

// deferPart adds the batches of p, which continue the file or its deferred batches.
func (f *segmentFile) deferPart(p *part) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.deferred) == 0 {
		f.start = p.start.length
	}
	for _, o := range p.ops {
		if o.kind == opAppend {
			f.deferred = append(f.deferred, o.batch)
		}
	}
	f.bytes.Add(int64(p.bytes))
	f.total.Add(int64(p.bytes))
}

// flush writes the deferred batches. If that succeeds it calls flushed, which may be nil, before any further batch is deferred.
// After an error the batches stay deferred.
func (f *segmentFile) flush(flushed func()) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.deferred) > 0 {
		mem, buf := newChunk(int(f.bytes.Load()))
		defer mem.release()
		f.copyDeferred(buf, 0)
		if _, err := f.WriteAt(buf, f.start); err != nil {
			return err
		}
		f.deferred = nil
		f.total.Add(-f.bytes.Swap(0))
	}
	if flushed != nil {
		flushed()
	}
	return nil
}

// copyDeferred fills b with the deferred bytes that follow the first skip. The caller must hold f.mu.
func (f *segmentFile) copyDeferred(b []byte, skip int) {
	for i := 0; len(b) > 0; i++ {
		n := min(skip, len(f.deferred[i]))
		b, skip = b[copy(b, f.deferred[i][n:]):], skip-n
	}
}

// ReadAt implements io.ReaderAt. It does not flush, because reads must work on a disk that is full or has failed.
func (f *segmentFile) ReadAt(b []byte, at int64) (int, error) {
	f.mu.Lock()
	from, to := max(f.start-at, 0), min(f.start+f.bytes.Load()-at, int64(len(b)))
	if from >= to {
		f.mu.Unlock()
		return f.File.ReadAt(b, at)
	}
	f.copyDeferred(b[from:to], int(at+from-f.start))
	f.mu.Unlock()
	if from > 0 {
		if n, err := f.File.ReadAt(b[:from], at); n < int(from) {
			return n, err
		}
	}
	if int(to) == len(b) {
		return len(b), nil
	}
	n, err := f.File.ReadAt(b[to:], at+to)
	return int(to) + n, err
}

// Close closes the file and discards its deferred batches. There are none unless the segment was deleted, or the store is
// closing without a checkpoint, in which case the next Open finds them in the journal.
func (f *segmentFile) Close() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.deferred = nil
	f.total.Add(-f.bytes.Swap(0))
	return f.File.Close()
}
