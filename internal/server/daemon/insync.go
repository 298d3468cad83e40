package daemon

import (
	"context"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// inSyncCacheTime is how long the result of the /readyz?in-sync check is reused. The check visits every
	// segment and queries every node, and the endpoint needs no login, so clients must not control how often it
	// runs.
	inSyncCacheTime = 500 * time.Millisecond
	// inSyncTimeout limits the duration of one /readyz?in-sync check.
	inSyncTimeout = 3 * time.Second
	// inSyncLogInterval is how often a failure of the /readyz?in-sync check is logged. Operators need the log,
	// because the response to an unauthenticated caller omits the reason.
	inSyncLogInterval = 10 * time.Second
)

// inSyncProbe returns the check behind /readyz?in-sync, given the parameter's value. It is safe for concurrent use.
func (d *daemon) inSyncProbe() func(scope string) error {
	cluster, node := d.cachedProbe("the cluster", d.broker.Health.InSync), d.cachedProbe("this node", d.broker.Health.NodeInSync)
	return func(scope string) error {
		if scope == "node" {
			return node()
		}
		return cluster()
	}
}

// cachedProbe limits how often check runs, and logs its failures.
func (d *daemon) cachedProbe(subject string, check func(context.Context) error) func() error {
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
		if result = check(ctx); result != nil {
			logging.Do(func() { d.cfg.Node.Log.Info(subject+" is not in sync yet", "reason", result) })
		}
		checked = time.Now()
		return result
	}
}
