package topics

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/metadata/catalog"
)

const (
	// storedBytesTimeout is how long StoredBytes waits for the leaders of a topic's ranges.
	storedBytesTimeout = 500 * time.Millisecond
	// storedBytesConcurrency is the number of topics that StoredBytes queries at a time.
	storedBytesConcurrency = 16
)

// StoredBytes returns the total size of the given topics, counting one replica. If the leader of an open
// segment does not respond in time, its last known size is used.
func (b *Manager) StoredBytes(ctx context.Context, list []*catalog.Topic) uint64 {
	var sum atomic.Uint64
	var asked errgroup.Group
	asked.SetLimit(storedBytesConcurrency)
	for _, info := range list {
		asked.Go(func() error {
			if t, err := b.LookupName(info.Name); err == nil { // skip topics deleted in the meantime
				sum.Add(t.storedBytes(ctx))
			}
			return nil
		})
	}
	_ = asked.Wait() // the goroutines always return nil
	return sum.Load()
}

func (t *Topic) storedBytes(ctx context.Context) (n uint64) {
	ctx, cancel := context.WithTimeout(ctx, storedBytesTimeout)
	defer cancel()
	_ = t.reads().SyncWatermarks(ctx)
	for _, cr := range t.Info().Ranges {
		for i := range cr.Segments {
			n += cr.Segments[i].Bytes
		}
		if cr.Open != nil {
			n += t.highWatermarkOf(cr).Bytes
		}
	}
	return n
}

// Bytes returns the size of one replica of the topic, as far as this broker knows it.
func (t *Topic) Bytes() uint64 { return t.bytes(t.Info()) }

// bytes returns the size of one replica of all the topic's segments.
func (t *Topic) bytes(info *catalog.Topic) uint64 {
	n := uint64(0)
	for _, r := range info.Ranges {
		n += t.rangeBytes(r)
	}
	return n
}

// rangeBytes returns the size of a range's segments, up to the known high watermark.
func (t *Topic) rangeBytes(r *catalog.Range) uint64 {
	n := uint64(0)
	for i := range r.Segments {
		n += r.Segments[i].Bytes
	}
	if r.Open == nil {
		return n
	}
	return n + t.highWatermarkOf(r).Bytes
}

// storedBytes returns the size of the range's segments.
func (r *Range) storedBytes() uint64 {
	cr, ok := r.t.Info().Range(r.id)
	if !ok {
		return 0
	}
	return r.t.rangeBytes(cr)
}

// OpenBytes returns the size of the local replica of the open segment, which is known even if the range has no leader.
func (r *Range) OpenBytes() uint64 {
	if open := r.Catalog().Open; open != nil {
		if seg, ok := r.b.store.Segment(open.ID); ok {
			return uint64(seg.Info().Bytes)
		}
	}
	return 0
}
