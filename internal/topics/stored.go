package topics

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/catalog"
)

const (
	// storedLimit is how long StoredBytes waits for the leaders of ranges.
	storedLimit = 500 * time.Millisecond
	// storedAtOnce is how many topics it asks about at a time.
	storedAtOnce = 16
)

// StoredBytes is the size of one copy of some topics. An open segment whose leader does not answer in time counts with
// what this broker has heard of it last.
func (b *Base) StoredBytes(ctx context.Context, list []*catalog.Topic) uint64 {
	var sum atomic.Uint64
	var asked errgroup.Group
	asked.SetLimit(storedAtOnce)
	for _, info := range list {
		asked.Go(func() error {
			if t, err := b.LookupName(info.Name); err == nil { // or it was deleted meanwhile
				sum.Add(t.storedBytes(ctx))
			}
			return nil
		})
	}
	_ = asked.Wait() // none fails
	return sum.Load()
}

func (t *Topic) storedBytes(ctx context.Context) (n uint64) {
	ctx, cancel := context.WithTimeout(ctx, storedLimit)
	defer cancel()
	_ = t.current(ctx)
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
