package redis

import (
	"sync"
	"time"

	"github.com/quirelog/quire/internal/server/api"
	"github.com/quirelog/quire/status"
)

// keyCountCache holds the key count that INFO reports. Many clients send INFO whenever they connect, so it must
// stay cheap however large the database is.
type keyCountCache struct {
	mu    sync.Mutex
	count api.KeyCount
	// validUntil is the server's uptime at which count must be refreshed.
	validUntil time.Duration
	// refreshed is closed when the running refresh ends. It is nil if none is running.
	refreshed chan struct{}
}

const (
	// A cached key count is reused for keyCountReuse times as long as it took to compute. This limits the share
	// of time that is spent counting keys.
	keyCountReuse = 100
	// keyCountTimeout is how long INFO waits for a new count before it reports the previous one.
	keyCountTimeout = 50 * time.Millisecond
)

// recentKeyCount returns the last known size of the database, and starts a refresh if that is too old.
func (s *database) recentKeyCount(r *api.Redis) api.KeyCount {
	cache := &s.keyCount
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if cache.refreshed == nil && s.uptime() >= cache.validUntil {
		refreshed := make(chan struct{})
		cache.refreshed = refreshed
		s.tasks.Go(func() { s.refreshKeyCount(r) })
		cache.mu.Unlock()
		select {
		case <-refreshed:
		case <-time.After(keyCountTimeout):
		}
		cache.mu.Lock()
	}
	return cache.count
}

func (s *database) refreshKeyCount(r *api.Redis) {
	began := s.uptime()
	n, err := r.CountKeys(s.serving)
	cache, now := &s.keyCount, s.uptime()
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if err == nil || status.CodeOf(err) == status.TopicNotFound { // a tenant has no topics before its first command
		cache.count, cache.validUntil = n, now+keyCountReuse*(now-began)
	}
	close(cache.refreshed)
	cache.refreshed = nil
}
