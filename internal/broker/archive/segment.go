package archive

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

const segmentSuffix = ".batches"

// segmentName returns the name of a segment's file. The file may hold more than a given backup needs, because a
// later backup extended it or a copy was interrupted. Valid data in it never changes.
func segmentName(id ident.SegmentID) string { return fmt.Sprintf("%016x%s", uint64(id), segmentSuffix) }

// walker verifies a segment's batches in order, and tracks the end offset, checksum chain and totals.
type walker struct {
	epoch ident.Epoch
	end   ident.Offset
	chain uint64
	users uint64
	bytes uint64
	last  ident.Timestamp
}

func walk(g *catalog.OpenSegment) walker { return walker{epoch: g.Epoch, end: g.Base, chain: g.Chain} }

// errChain means that a batch is intact, but does not continue the offsets or the running checksum of the
// previous batch.
var errChain = errors.New("batch does not continue the previous batch's offsets, epoch or hash chain")

// next verifies and consumes the first batch in b, and returns its size.
func (w *walker) next(b []byte) (int, error) {
	h, err := batch.ParseHeader(b)
	if err == nil && int(h.Size) > len(b) {
		err = io.ErrUnexpectedEOF
	}
	if err == nil {
		_, err = batch.Check(b[:h.Size])
	}
	if err != nil {
		return 0, err
	}
	if h.Epoch != w.epoch || h.Base != w.end || h.Chain != w.chain {
		return 0, errChain
	}
	w.end, w.chain, w.last = h.End(), batch.NextChain(b[:h.Size]), h.AppendTime
	w.users += h.UserRecords()
	w.bytes += uint64(h.Size)
	return int(h.Size), nil
}

// all verifies and consumes all batches in b.
func (w *walker) all(b []byte) error {
	for len(b) > 0 {
		n, err := w.next(b)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// seal returns the catalog's seal (end offset, checksum and totals) for a segment that ends after the last
// verified batch.
func (w *walker) seal(g *catalog.OpenSegment) catalog.Seal {
	if w.end == g.Base {
		return catalog.EmptySeal(*g)
	}
	return catalog.Seal{End: w.end, Digest: w.chain, Users: w.users, Bytes: w.bytes, LastTime: w.last}
}

// batches verifies each batch in r and passes it to f. The slice is valid only during the call.
func (w *walker) batches(r io.Reader, f func(b []byte) error) error {
	in := bufio.NewReaderSize(r, 1<<20)
	var b []byte
	for {
		head, err := in.Peek(batch.HeaderSize)
		if errors.Is(err, io.EOF) && len(head) == 0 {
			return nil
		}
		if err != nil {
			return err
		}
		h, err := batch.ParseHeader(head)
		if err != nil {
			return err
		}
		if cap(b) < int(h.Size) {
			b = make([]byte, h.Size)
		}
		b = b[:h.Size]
		if _, err := io.ReadFull(in, b); err != nil {
			return err
		}
		if _, err := w.next(b); err != nil {
			return err
		}
		if err := f(b); err != nil {
			return err
		}
	}
}

var (
	// errStopWalk is returned by a callback to stop reading early.
	errStopWalk = errors.New("segment walk stopped early")
	// errIncomplete means that a file holds only a prefix of its segment.
	errIncomplete = errors.New("file is shorter than the segment")
)

// read calls f for each batch of the segment g, and verifies that the file matches the end offset and checksum
// in g's seal.
func (d *Repository) read(ctx context.Context, g storedSegment, readAhead bool, f func(b []byte) error) error {
	if g.End == g.Base {
		return nil
	}
	file, path, err := d.files.openSegment(ctx, g, readAhead)
	if err != nil {
		return err
	}
	defer file.Close()
	w := walk(&g.OpenSegment)
	if g.skip > 0 {
		w.end, w.chain, w.bytes = g.resume.offset, g.resume.digest, g.skip
	}
	err = w.batches(file, func(b []byte) error {
		if err := f(b); err != nil || w.end < g.End {
			return err
		}
		return errStopWalk
	})
	switch {
	case IsBucketError(err):
		return err
	case err != nil && !errors.Is(err, errStopWalk):
		return fmt.Errorf("%s, after byte %d: %w", path, w.bytes, err)
	case w.end < g.End:
		return fmt.Errorf("%s: %w", path, errIncomplete)
	case w.end != g.End || w.chain != g.Digest:
		return fmt.Errorf("%s does not match the end offset or digest of the sealed segment", path)
	}
	return nil
}

// validPrefix returns a walker positioned after the last intact batch of file, up to end. A damaged or torn
// tail is not an error, since it will be copied again. It returns errChain if the file belongs to another
// segment.
func validPrefix(g *catalog.OpenSegment, end ident.Offset, file io.Reader) (walker, error) {
	w := walk(g)
	whole := w
	err := w.batches(file, func([]byte) error {
		if w.end > end {
			return errStopWalk
		}
		whole = w
		return nil
	})
	if errors.Is(err, errChain) {
		return whole, err
	}
	return whole, nil
}
