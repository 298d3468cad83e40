package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/status"
)

// redisStartTimeout limits how long readiness waits for the Redis server's topics. Creating them needs a quorum and
// disk space, and a node that lacks those must still become ready to serve reads. If the topics exist, nothing waits.
const redisStartTimeout = 10 * time.Second

var errRedisStarting = status.New(status.Unavailable, "the Redis server is still creating its topics; try again shortly")

// redisStartup delays readiness until the Redis server can run commands, so that its first clients get no LOADING
// error. The zero value, for a daemon without a Redis server, delays nothing.
type redisStartup struct {
	topicsExist <-chan struct{}
	// deadline starts the timeout at its first call, when the node is ready in every other respect.
	deadline func() time.Time
}

func newRedisStartup(topicsExist <-chan struct{}) redisStartup {
	return redisStartup{topicsExist, sync.OnceValue(func() time.Time { return time.Now().Add(redisStartTimeout) })}
}

// pending reports whether readiness must still wait.
func (s redisStartup) pending() bool {
	select {
	case <-s.topicsExist:
		return false
	default:
		return s.topicsExist != nil && time.Now().Before(s.deadline())
	}
}

// wait blocks while the startup is pending, unless ctx is canceled.
func (s redisStartup) wait(ctx context.Context) error {
	if s.pending() {
		select {
		case <-s.topicsExist:
		case <-time.After(time.Until(s.deadline())):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// ready is the check behind /readyz.
func (d *daemon) ready() error {
	if d.authRequired && !d.catalogSynced.Load() {
		return errStarting
	}
	if err := d.broker.Ready(); err != nil {
		return err
	}
	if d.redisStartup.pending() {
		return errRedisStarting
	}
	return nil
}
