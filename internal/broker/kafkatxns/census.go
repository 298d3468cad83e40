package kafkatxns

import (
	"context"
	"maps"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/status"
)

// recountInterval is how long a tally is used. Until then it misses the IDs that have expired, and those that other nodes have
// created. The latter are few, because all producers are sent to one node.
const recountInterval = time.Minute

// census limits the number of each tenant's transactional IDs.
type census struct {
	limit int
	count func(ctx context.Context, tenant string) (int, error)

	mu      sync.Mutex
	tenants map[string]*tally
}

// tally is the number of IDs that a tenant had at one time, plus those that this node has admitted since.
type tally struct {
	expires time.Time
	// lock guards the remaining fields.
	lock    *semaphore.Weighted
	counted bool
	ids     int
}

// admit counts a new ID, or returns limit_reached.
func (c *census) admit(ctx context.Context, tenant string) (err error) {
	t := c.tallyOf(tenant)
	if t.lock.Acquire(ctx, 1) != nil {
		return topics.WaitError(ctx)
	}
	defer t.lock.Release(1)
	if !t.counted {
		if t.ids, err = c.count(ctx, tenant); err != nil {
			return err
		}
		t.counted = true
	}
	if t.ids >= c.limit {
		return status.NewPermanent(status.LimitReached,
			"tenant %q has %d transactional IDs, which is the limit: reuse transactional.id, or wait until unused ones expire", tenant, c.limit)
	}
	t.ids++
	return nil
}

func (c *census) tallyOf(tenant string) *tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if t := c.tenants[tenant]; t == nil || now.After(t.expires) {
		maps.DeleteFunc(c.tenants, func(_ string, t *tally) bool { return now.After(t.expires) })
		c.tenants[tenant] = &tally{expires: now.Add(recountInterval), lock: semaphore.NewWeighted(1)}
	}
	return c.tenants[tenant]
}

// admitID returns limit_reached if a tenant may not have another ID. The cache itself is exempt from the limit on the memory
// of keys, so that existing producers can continue.
func (s *Service) admitID(ctx context.Context, tenant string) (err error) {
	if s.cfg.Topics.KeyMemory().Full() {
		err = status.NewPermanent(status.LimitReached, "the broker's memory for keys has no room for another transactional ID: restart it with a larger --memory")
	} else {
		err = s.census.admit(ctx, tenant)
	}
	if status.CodeOf(err) == status.LimitReached {
		s.cfg.OnLimit(countLimit)
	}
	return err
}
