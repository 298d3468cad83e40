package daemon

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// inSyncCacheTime is how long the result of a check is reused. The probe needs no login, and a check visits every
	// segment and asks every node, so clients must not control how often it runs.
	inSyncCacheTime = 500 * time.Millisecond
	// inSyncTimeout limits one check.
	inSyncTimeout = 3 * time.Second
	// inSyncLogInterval is how often a failing check is logged. An unauthenticated caller does not get the reason.
	inSyncLogInterval = 10 * time.Second
)

// inSyncProbe returns the check behind /readyz?in-sync. It is safe for concurrent use.
func (d *daemon) inSyncProbe() func() error {
	var mu sync.Mutex
	var checked time.Time
	var result error
	logging := rate.Sometimes{Interval: inSyncLogInterval}
	return func() error {
		mu.Lock()
		defer mu.Unlock()
		if time.Since(checked) < inSyncCacheTime {
			return result
		}
		ctx, cancel := context.WithTimeout(context.Background(), inSyncTimeout)
		defer cancel()
		if result = d.broker.InSync(ctx); result != nil {
			logging.Do(func() { d.cfg.Node.Log.Info("the cluster is not in sync yet", "reason", result) })
		}
		checked = time.Now()
		return result
	}
}
