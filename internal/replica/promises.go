package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/segment"
	"github.com/quirelog/quire/status"
)

// promiseBit marks the segments that hold promises. The control plane's log has the
// bit above it, and the catalog gives out ids without either.
const promiseBit ident.SegmentID = 1 << 62

// promises are the epochs below which this store takes nothing of a range (R6): a
// record each, of range and epoch, in a segment of the store. What counts is the
// highest of a range, so that it does not matter in which segment a record stands, or
// whether it stands there twice.
type promises struct {
	store *segment.Store
	clock func() time.Time

	mu      sync.Mutex
	epochs  map[ident.RangeID]ident.Epoch
	seg     *segment.Segment
	builder *batch.Builder
}

// openPromises reads the promises, and writes them into a new segment if a former
// process has left any.
func openPromises(store *segment.Store, clock func() time.Time) (*promises, error) {
	p := &promises{
		store: store, clock: clock, epochs: map[ident.RangeID]ident.Epoch{},
		builder: batch.NewBuilder(batch.Options{Kind: batch.Control}),
	}
	var old []ident.SegmentID
	for _, info := range store.SegmentsFrom(promiseBit) {
		if info.ID&promiseBit == 0 || info.ID&^promiseBit >= promiseBit {
			continue
		}
		if err := p.read(&info); err != nil {
			return nil, fmt.Errorf("segment %v: %w", info.ID, err)
		}
		old = append(old, info.ID)
	}
	if len(old) == 0 {
		return p, nil
	}
	if err := p.begin(old[len(old)-1] + 1); err != nil {
		return nil, err
	}
	return p, store.Delete(old...)
}

func (p *promises) read(info *segment.Info) error {
	seg, _ := p.store.Segment(info.ID)
	var r batch.Reader
	for b, err := range seg.Scan(info.Base, info.Tail.Base) {
		if err != nil {
			return err
		}
		if err := r.Reset(b); err != nil {
			return err
		}
		for r.Next() {
			v := r.Record().Value
			if len(v) != promiseSize {
				return status.New(status.DataCorrupt, "a promise of %d bytes", len(v))
			}
			id, e := ident.RangeID(binary.LittleEndian.Uint64(v)), ident.Epoch(binary.LittleEndian.Uint64(v[8:]))
			p.epochs[id] = max(p.epochs[id], e)
		}
		if err := r.Err(); err != nil {
			return err
		}
	}
	return nil
}

// promiseSize is that of a record's value: range and epoch, little-endian.
const promiseSize = 16

// begin makes a segment that has all promises, and waits until it is durable.
func (p *promises) begin(id ident.SegmentID) error {
	seg, err := p.store.Create(segment.Meta{ID: id, Epoch: 1, Critical: true})
	if err != nil {
		return err
	}
	p.seg = seg
	var last <-chan error // those before it have the same outcome
	for _, r := range slices.Sorted(maps.Keys(p.epochs)) {
		if last, err = p.append(r, p.epochs[r]); err != nil {
			return err
		}
	}
	if last == nil {
		return nil
	}
	return <-last
}

// of is what was promised to a range.
func (p *promises) of(r ident.RangeID) ident.Epoch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.epochs[r]
}

// forget lets go of a range that is no more, with the next process.
func (p *promises) forget(r ident.RangeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.epochs, r)
}

// promise makes a promise, and returns when it is durable.
func (p *promises) promise(r ident.RangeID, e ident.Epoch) error {
	written, err := p.note(r, e)
	if err != nil {
		return err
	}
	return <-written
}

func (p *promises) note(r ident.RangeID, e ident.Epoch) (<-chan error, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.seg == nil {
		if err := p.begin(promiseBit); err != nil {
			return nil, err
		}
	}
	p.epochs[r] = max(p.epochs[r], e)
	return p.append(r, e)
}

// append hands in a record; the channel has its outcome.
func (p *promises) append(r ident.RangeID, e ident.Epoch) (<-chan error, error) {
	v := binary.LittleEndian.AppendUint64(nil, uint64(r))
	v = binary.LittleEndian.AppendUint64(v, uint64(e))
	at := ident.TimestampOf(p.clock())
	if err := p.builder.Add(&batch.Record{Value: v, Time: at}); err != nil {
		return nil, err
	}
	b := p.builder.Finish()
	written := make(chan error, 1)
	for {
		tail := p.seg.Tail()
		batch.Stamp{
			Epoch: p.seg.Epoch(), Base: tail.Base, UserBefore: tail.UserBefore, Chain: tail.Chain, AppendTime: max(at, tail.LastTime),
		}.Apply(b)
		// A full disk may have moved the tail back since it was looked at.
		if err := p.seg.Append(b, func(err error) { written <- err }); !errors.Is(err, segment.ErrNotAtTail) {
			return written, err
		}
	}
}
