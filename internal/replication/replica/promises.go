package replica

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// promiseBit marks the IDs of the internal segments in which a store persists, for each range, the leader epoch
// below which it rejects requests. The segments of the control plane's log use the next higher bit, and those
// of topics have neither bit.
const promiseBit ident.SegmentID = 1 << 62

// promises persists, for each range, the epoch below which this store rejects requests (R6). Each promise is a
// (range, epoch) record in a dedicated segment. Only the highest epoch of a range counts, so duplicates and the
// order of segments do not matter.
type promises struct {
	store *storage.Store
	clock func() time.Time

	mu      sync.Mutex
	epochs  map[ident.RangeID]ident.Epoch
	builder *batch.Builder
	// seg is the segment that receives new promises, and records is their number. segments lists it, last, with all older
	// segments that have not been deleted.
	seg      *storage.Segment
	records  int
	segments []ident.SegmentID
}

// openPromises loads the minimum leader epochs that earlier processes on this store promised to enforce, and
// compacts them into a new segment.
func openPromises(store *storage.Store, clock func() time.Time) (*promises, error) {
	p := &promises{
		store: store, clock: clock, epochs: map[ident.RangeID]ident.Epoch{},
		builder: batch.NewBuilder(batch.Options{Kind: batch.Control}),
	}
	for _, info := range store.SegmentsFrom(promiseBit) {
		if info.ID&promiseBit == 0 || info.ID&^promiseBit >= promiseBit {
			continue
		}
		if err := p.read(&info); err != nil {
			return nil, fmt.Errorf("segment %v: %w", info.ID, err)
		}
		p.segments = append(p.segments, info.ID)
	}
	return p, p.compact()
}

// compact replaces the segments with one that has a record for each range, unless there is only one and at least half of its
// records are current.
func (p *promises) compact() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	old := p.segments
	if len(old) == 0 || p.seg != nil && len(old) == 1 && p.records <= 2*len(p.epochs) {
		return nil
	}
	if err := p.startSegment(old[len(old)-1] + 1); err != nil {
		return err
	}
	if err := p.store.Delete(old...); err != nil {
		return err
	}
	p.segments = []ident.SegmentID{p.seg.ID()}
	return nil
}

func (p *promises) read(info *storage.Info) error {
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
				return status.New(status.DataCorrupt, "corrupt election promise record: unexpected size of %d bytes", len(v))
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

// promiseSize is the size of a record's value: range ID and epoch, both little-endian.
const promiseSize = 16

// startSegment creates a segment, writes every range's promised epoch to it and waits until they are durable.
func (p *promises) startSegment(id ident.SegmentID) error {
	seg, err := p.store.Create(storage.Meta{ID: id, Epoch: 1, Critical: true})
	if err != nil {
		return err
	}
	p.seg, p.records, p.segments = seg, 0, append(p.segments, id)
	var last <-chan error // if the last write succeeds, so did the earlier ones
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

// epochOf returns the highest epoch promised for a range.
func (p *promises) epochOf(r ident.RangeID) ident.Epoch {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.epochs[r]
}

// forget drops the promise of a deleted range from memory. The record stays on disk until compact removes it.
func (p *promises) forget(r ident.RangeID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.epochs, r)
}

// promise records that this store rejects a range's requests below the given epoch, and blocks until that
// record is durable.
func (p *promises) promise(r ident.RangeID, e ident.Epoch) error {
	written, err := p.submit(r, e)
	if err != nil {
		return err
	}
	return <-written
}

func (p *promises) submit(r ident.RangeID, e ident.Epoch) (<-chan error, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.seg == nil {
		if err := p.startSegment(promiseBit); err != nil {
			return nil, err
		}
	}
	p.epochs[r] = max(p.epochs[r], e)
	return p.append(r, e)
}

// append submits a record with a range's promised epoch to the store, and returns a channel that receives the
// outcome.
func (p *promises) append(r ident.RangeID, e ident.Epoch) (<-chan error, error) {
	v := binary.LittleEndian.AppendUint64(nil, uint64(r))
	v = binary.LittleEndian.AppendUint64(v, uint64(e))
	at := ident.TimestampOf(p.clock())
	if err := p.builder.Add(&batch.Record{Value: v, Time: at}); err != nil {
		return nil, err
	}
	b := p.builder.Finish()
	p.records++
	written := make(chan error, 1)
	for {
		tail := p.seg.Tail()
		batch.Stamp{
			Epoch: p.seg.Epoch(), Base: tail.Base, UserBefore: tail.UserBefore, Chain: tail.Chain, AppendTime: max(at, tail.LastTime),
		}.Apply(b)
		// Retry if the offset is no longer the end of the segment, because a full disk has rolled back an
		// earlier write.
		if err := p.seg.Append(b, func(err error) { written <- err }); !errors.Is(err, storage.ErrNotAtTail) {
			return written, err
		}
	}
}
