package durablestreams

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// fetchBytes is the size of one read from the log.
const fetchBytes = 1 << 20

// Reader reads a Durable Stream. Its Stream field is a snapshot of the stream's state, which Renew and Wait
// refresh.
type Reader struct {
	*Stream
	// Position is the offset after the last data that was read.
	Position durablestream.Offset
	store    Store
}

// Open returns a reader at the start of a stream.
func (st Store) Open(ctx context.Context, name string) (*Reader, error) {
	s, err := st.loadLive(ctx, name)
	return &Reader{Stream: s, store: st}, err
}

// AtEnd reports whether the reader has read all data that the stream had when its state was last loaded.
func (r *Reader) AtEnd() bool { return r.Position == r.End() }

// Renew extends the expiry of a stream with a TTL if that is due, since a read counts as use.
func (r *Reader) Renew(ctx context.Context) error {
	if _, due := r.Read(r.store.Now()); !due {
		return nil
	}
	s, err := r.store.update(ctx, r.Name, r.store.loadLive, func(s *Stream) (*change, error) {
		if next, due := s.Read(r.store.Now()); due {
			return &change{next: next}, nil
		}
		return nil, nil
	})
	if err == nil {
		r.Stream = s
	}
	return err
}

// recordsFrom returns a request for the records of a stream, starting at version v.
func recordsFrom(name string, v keyindex.Version) logreader.FetchRequest {
	key := []byte(name)
	return logreader.FetchRequest{Filter: logreader.Filter{Key: key}, Start: logreader.StartAtVersion(key, v)}
}

// Wait blocks until the stream has unread data, the stream is closed, or the deadline passes.
func (r *Reader) Wait(ctx context.Context, until time.Time) error {
	for r.AtEnd() && !r.Closed && time.Now().Before(until) {
		if changed, err := r.awaitRecord(ctx, until); !changed {
			return err
		}
		s, err := r.store.loadLive(ctx, r.Name)
		if err != nil {
			return err
		}
		r.Stream = s
	}
	return nil
}

// awaitRecord reports whether a record was written to the stream after the reader last loaded its state,
// waiting until the deadline for one.
func (r *Reader) awaitRecord(ctx context.Context, until time.Time) (bool, error) {
	next := keyindex.Version(r.At)
	next.Offset++
	req := recordsFrom(r.Name, next)
	req.MaxRecords, req.MaxBytes = 1, 64<<10
	for req.Wait = time.Until(until); req.Wait > 0; req.Wait = time.Until(until) {
		d, err := r.store.Topic.Fetch(ctx, req)
		found := len(d.Slices) > 0 || d.Gap != nil
		if d.Release(); found || err != nil {
			return found, err
		}
		req.Start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
	}
	return false, nil
}

// errStopRead stops the iteration over a delivery once enough has been read.
var errStopRead = errors.New("read limit reached")

// Next returns up to about maxBytes of the stream's data and advances the reader. It never splits the data of
// one append, and returns at least one append even if that is larger.
func (r *Reader) Next(ctx context.Context, maxBytes int) (data [][]byte, err error) {
	if r.AtEnd() {
		return nil, nil
	}
	left := maxBytes
	for _, p := range r.After(r.Position) {
		more, err := r.readPart(ctx, &p, left)
		if err != nil {
			return nil, err
		}
		for _, d := range more {
			left -= len(d)
		}
		if data = append(data, more...); r.Position != p.End || left <= 0 {
			break
		}
	}
	return data, nil
}

// readPart reads up to about maxBytes from p, a span of the stream whose records are stored under one key. A
// forked stream has several such spans. It never splits the data of one append.
func (r *Reader) readPart(ctx context.Context, p *durablestream.Part, maxBytes int) (data [][]byte, err error) {
	req := recordsFrom(p.Name, keyindex.Version(p.After(r.Position)))
	req.MaxBytes = fetchBytes
	var reader batch.Reader
	whole, size := 0, 0 // number of records in complete appends, and total bytes read
	for {
		d, err := r.store.Topic.Fetch(ctx, req)
		if err != nil {
			return nil, err
		}
		if d.Gap != nil {
			d.Release()
			return nil, status.New(status.CursorInvalid,
				"the data after offset %s %w, or the offset is newer than the backup that this cluster was restored from", r.Position, ErrTrimmed)
		}
		err = d.Each(&reader, func(v *batch.View, _ int) error {
			if !isState(v) {
				data, size = append(data, bytes.Clone(v.Value)), size+len(v.Value)
				return nil
			}
			at := p.Offset(durablestream.Offset(keyindex.VersionOf(reader.Header(), v)))
			if len(data) > whole {
				r.Position, whole = at, len(data)
			}
			if at.Compare(p.End) >= 0 {
				r.Position = p.End
				return errStopRead
			}
			if size >= maxBytes {
				return errStopRead
			}
			return nil
		})
		d.Release()
		if errors.Is(err, errStopRead) {
			return data[:whole], nil
		}
		if err != nil {
			return nil, err
		}
		req.Start = logreader.Start{Kind: logreader.StartCursor, Cursor: d.Cursor}
		if d.AtEnd { // this broker lags behind the stream's state, so wait for the remaining records
			req.Wait = time.Second
		}
	}
}

func isState(v *batch.View) bool {
	rec := v.Shared()
	return len(rec.Headers) == 1 && rec.Headers[0].Key == durablestream.StateHeader
}
