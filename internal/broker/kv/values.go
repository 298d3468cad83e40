package kv

import (
	"context"
	"errors"
	"runtime"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/cache"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/status"
)

// Values supplies the committed values of keys, from a cache in memory or from the log. Both the leaders of ranges and
// the Store use it, so it is created before either. It is safe for concurrent use.
type Values struct {
	cache valueShards
	// diskReads limits the memory of concurrent reads from the log, each of which holds a whole batch.
	diskReads *semaphore.Weighted
}

// minDiskReadBytes is the least memory for concurrent reads from the log. It holds the largest value and a copy.
const minDiskReadBytes = 16 << 20

// NewValues returns a Values that caches up to cacheBytes in memory.
func NewValues(cacheBytes int64) *Values {
	return &Values{cache: newValueShards(cacheBytes, runtime.GOMAXPROCS(0)), diskReads: semaphore.NewWeighted(max(cacheBytes, minDiskReadBytes))}
}

// valueAt reads the value of a key from the committed record at p.
func (s *Values) valueAt(ctx context.Context, r *topics.Range, key []byte, p keyindex.Place) (cache.Value, error) {
	size, err := s.admitDiskRead(ctx, r)
	if err != nil {
		return cache.Value{}, err
	}
	defer s.diskReads.Release(size)
	v := KeyValue{Key: key, Found: true}
	err = recordAt(ctx, r.Topic(), p, &v)
	if errors.Is(err, logreader.ErrCompacted) {
		r.ForgetTrimmed()
	}
	return v.state(), err
}

// admitDiskRead waits until there is memory to read one value from the log, and returns how much it has acquired.
func (s *Values) admitDiskRead(ctx context.Context, r *topics.Range) (int64, error) {
	// Reserve memory for the batch that is read from disk, and for a copy of it.
	size := 2 * max(int64(r.Topic().Info().Settings.MaxValueBytes), leader.KeyedBatchBytes)
	if s.diskReads.Acquire(ctx, size) != nil {
		return 0, status.New(status.Overloaded, "too many values are being read from disk at once")
	}
	return size, nil
}

// LoadValues implements topics.ValueStore.
func (s *Values) LoadValues(ctx context.Context, r *topics.Range, loads []leader.Load) error {
	for i := range loads {
		l := &loads[i]
		switch v, err := s.valueAt(ctx, r, l.Key, l.Place); {
		case errors.Is(err, logreader.ErrCompacted):
		case err != nil:
			return err
		case v.Found && v.Version == l.Version:
			l.Value = v
			s.PutCached(r.Topic(), l.Key, &v)
		}
	}
	return nil
}

// GetCached implements topics.ValueStore.
func (s *Values) GetCached(t *topics.Topic, key []byte, v *cache.Value) bool {
	id := valueIDOf(t, keyspace.PositionOf(key), v.Version)
	return s.cache.of(id).get(id, v)
}

// PutCached implements topics.ValueStore.
func (s *Values) PutCached(t *topics.Topic, key []byte, v *cache.Value) {
	id := valueIDOf(t, keyspace.PositionOf(key), v.Version)
	s.cache.of(id).put(id, v)
}

// ValueCacheBytes returns the memory of the value cache.
func (k *Store) ValueCacheBytes() int64 { return k.values.cache.bytes() }
