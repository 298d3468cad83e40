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
	_ = t.syncWatermarks(ctx)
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
