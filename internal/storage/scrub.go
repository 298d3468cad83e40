package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/quirelog/quire/internal/base/pacer"
	"github.com/quirelog/quire/internal/format/batch"
)

// pieceReader returns n bytes of a file starting at pos. It returns fewer at the end of the file, or together
// with a read error.
type pieceReader func(pos, n int64) ([]byte, error)

// newPieceReader returns a pieceReader for f. Each result is valid only until the next call.
func newPieceReader(f io.ReaderAt) pieceReader {
	var buf []byte
	return func(pos, n int64) ([]byte, error) {
		if int64(cap(buf)) < n {
			buf = make([]byte, n)
		}
		got, err := f.ReadAt(buf[:n], pos)
		if got < int(n) && err != nil && !errors.Is(err, io.EOF) {
			return buf[:got], err
		}
		return buf[:got], nil
	}
}

// verify checks every batch in a segment up to the expected end position: its own checksum, its offset and the
// running checksum of the log. It returns the position after the last valid batch, and a corruption error if
// that is not the expected one.
func verify(name string, m *Meta, want tip, read pieceReader) (tip, error) {
	const window = batch.MaxSize + 1<<20
	good := m.startTip()
	for good.length < want.length {
		buf, rerr := read(good.length, min(window, want.length-good.length))
		if rerr == nil {
			rerr = io.ErrUnexpectedEOF // the cause to report if buf is too short
		}
		used := 0
		for used < len(buf) {
			b := buf[used:]
			h, err := batch.ParseHeader(b)
			switch {
			case err != nil && len(b) < batch.HeaderSize && used > 0:
			case err != nil:
				return good, corrupt(name, good.length, "%v", err)
			case int(h.Size) > len(b) && used > 0:
				err = errShort
			case int(h.Size) > len(b):
				return good, corrupt(name, good.length, "the file ends in the middle of a batch: %v", rerr)
			}
			if err != nil {
				break
			}
			b = b[:h.Size]
			if _, err := batch.Check(b); err != nil {
				return good, corrupt(name, good.length, "%v", err)
			}
			if !good.continues(m, &h) {
				return good, corrupt(name, good.length, "batch at offset %d does not follow the previous batch, which ends at %d", h.Base, good.tail.Base)
			}
			good.advance(&h, b)
			used += len(b)
		}
		if used == 0 {
			return good, corrupt(name, good.length, "the file is truncated, expected %d durable bytes: %v", want.length, rerr)
		}
	}
	if want.first == 0 {
		want.first = good.first // replay did not determine the first append time
	}
	if good != want {
		return good, corrupt(name, good.length, "the segment ends at offset %d, expected durable offset %d", good.tail.Base, want.tail.Base)
	}
	return good, nil
}

// Scrub verifies every segment up to its durable end and calls report for each one that fails. It reads at most
// rate bytes per second, or without limit if rate is 0. It returns early if ctx is done or the store closes.
func (s *Store) Scrub(ctx context.Context, rate int64, report func(error)) error {
	for _, info := range s.Segments() {
		g, ok := s.Segment(info.ID)
		if !ok {
			continue
		}
		if err := g.scrub(newPacer(ctx, s.closeRequested, rate)); err != nil {
			if ctx.Err() != nil || s.closing() {
				return ctx.Err()
			}
			if _, still := s.Segment(info.ID); still {
				if errors.As(err, new(*CorruptError)) {
					g.markDamaged()
				}
				report(err)
			}
		}
	}
	return nil
}

// scrub verifies one segment up to its current durable end.
func (g *Segment) scrub(pace func(int64) error) error {
	g.mu.Lock()
	want, sealed, lost := g.durable, g.sealed, g.lost
	g.mu.Unlock()
	if want.length == headerSize && !sealed {
		return nil
	}
	f, err := g.store.handles.get(g)
	if err != nil {
		return err
	}
	defer g.store.handles.put(g)
	header := encodeHeader(g.store.id, g.instance, &g.meta)
	if err := expect(f, g.path, 0, header, "the segment header"); err != nil {
		return err
	}
	read := newPieceReader(f)
	_, err = verify(g.path, &g.meta, want, func(pos, n int64) ([]byte, error) {
		if err := pace(n); err != nil {
			return nil, err
		}
		return read(pos, n)
	})
	if err == nil && sealed {
		footer := encodeFooter(g.store.id, g.instance, g.meta.ID, &want, lost)
		err = expect(f, g.path, want.length, footer, "the segment footer")
	}
	return err
}

// expect returns a corruption error unless the file contains the expected bytes at the given position.
func expect(f vfs.File, name string, at int64, want []byte, what string) error {
	got := make([]byte, len(want))
	if n, err := f.ReadAt(got, at); n < len(got) || string(got) != string(want) {
		return corrupt(name, at, "%s differs from what was written (%v)", what, err)
	}
	return nil
}

// scrubBurst is how much lost time a scrub makes up for. It is short, because a slow read means that the disk is busy.
const scrubBurst = 10 * time.Millisecond

// newPacer returns a function that sleeps after n bytes, to keep to rate bytes per second.
func newPacer(ctx context.Context, closed <-chan struct{}, rate int64) func(int64) error {
	pace := pacer.New(rate, scrubBurst)
	return func(n int64) error {
		pause := pace.Reserve(int(n))
		if pause == 0 {
			return ctx.Err()
		}
		t := time.NewTimer(pause)
		defer t.Stop()
		select {
		case <-t.C:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-closed:
			return fmt.Errorf("scrub: %w", errClosed)
		}
	}
}
