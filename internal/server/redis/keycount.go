package redis

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/broker/kv"
	"github.com/quirelog/quire/status"
)

// keyCount is the size of a database. ttlMillis is the sum of the remaining lifetimes of the expiring keys.
type keyCount struct {
	keys, expiring int64
	ttlMillis      float64
}

// countKeys visits every key, because the index keeps expired keys until they are compacted.
func (s *database) countKeys(ctx context.Context) (n keyCount, err error) {
	now := s.broker.Now()
	err = s.forEachPage(ctx, nil, func(_ string, page []kv.KeyValue) error {
		n.keys += int64(len(page))
		for i := range page {
			if expiry := page[i].Expiry; expiry != 0 {
				n.expiring++
				n.ttlMillis += float64(max(expiry-now, 0)) / 1000
			}
		}
		return nil
	})
	return n, err
}

// keyCountCache holds the key count that INFO reports. Many clients send INFO whenever they connect, so it must
// stay cheap however large the database is.
type keyCountCache struct {
	mu    sync.Mutex
	count keyCount
	// validUntil is the server's uptime at which count must be refreshed.
	validUntil time.Duration
	// refreshed is closed when the running refresh ends. It is nil if none is running.
	refreshed chan struct{}
}

const (
	// A count is reused for keyCountReuse times as long as it took, which limits the share of time spent counting.
	keyCountReuse = 100
	// keyCountTimeout is how long INFO waits for a new count before it reports the previous one.
	keyCountTimeout = 50 * time.Millisecond
)

// recentKeyCount returns the last known size of the database, and starts a refresh if that is too old.
func (s *database) recentKeyCount() keyCount {
	cache := &s.keyCount
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.refreshed == nil && s.uptime() >= cache.validUntil {
		refreshed := make(chan struct{})
		cache.refreshed = refreshed
		s.tasks.Go(s.refreshKeyCount)
		cache.mu.Unlock()
		select {
		case <-refreshed:
		case <-time.After(keyCountTimeout):
		}
		cache.mu.Lock()
	}
	return cache.count
}

func (s *database) refreshKeyCount() {
	began := s.uptime()
	n, err := s.countKeys(s.serving)
	cache, now := &s.keyCount, s.uptime()
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if err == nil || status.CodeOf(err) == status.TopicNotFound { // a tenant has no topics before its first command
		cache.count, cache.validUntil = n, now+keyCountReuse*(now-began)
	}
	close(cache.refreshed)
	cache.refreshed = nil
}
