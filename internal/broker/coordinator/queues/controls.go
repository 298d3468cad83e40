package queues

import (
	"context"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/internal/state/schedule"
	"github.com/quirelog/quire/status"
)

// controls serves an operator's changes to a running queue.
type controls struct {
	q        *instance
	shards   *shardSet
	balancer *balancer
	reader   *logReader
	missed   *missedRecords
}

// pause stops or resumes the queue's deliveries, and responds once all its shards have done so.
func (c *controls) pause(ctx context.Context, m *quirev1.PauseRequest) (*quirev1.PauseResponse, error) {
	q := c.q
	q.mu.Lock()
	q.state.SetPaused(!m.Resume)
	q.notify()
	q.mu.Unlock()
	return &quirev1.PauseResponse{}, c.shards.publish(ctx)
}

// alter changes the queue's settings and, if the queue is sharded, propagates them to all its shards.
func (c *controls) alter(ctx context.Context, m *quirev1.AlterQueueRequest) (*quirev1.AlterQueueResponse, error) {
	q := c.q
	values := m.GetSettings().GetValues()
	q.mu.Lock()
	next, err := c.changedSettings(values)
	reorders := next.Ordered != q.state.Ordered
	q.mu.Unlock()
	if err == nil && reorders {
		_, err = c.shards.callOthers(ctx, q.partRequest(peerpb.QueuePartRequest_KIND_CHECK_EMPTY))
	}
	if err == nil && m.ClearMissed {
		err = c.missed.clearAll(ctx)
	}
	if err != nil {
		return nil, err
	}
	q.mu.Lock()
	if next, err = c.changedSettings(values); err != nil { // validate again: the lock was released
		q.mu.Unlock()
		return nil, err
	}
	q.state.Configure(next)
	q.notify() // a limit may have been raised
	out := &quirev1.AlterQueueResponse{Settings: q.settings()}
	q.mu.Unlock()
	if err := c.shards.publish(ctx); err != nil {
		return nil, err
	}
	c.balancer.rebalance(ctx)
	return out, nil
}

// changedSettings returns the queue's settings with the requested changes applied, or an error if a change is
// invalid or cannot be made now. The caller must hold q.mu.
func (c *controls) changedSettings(values map[string]string) (rq.Settings, error) {
	q := c.q
	next, err := applySettings(q.state.Settings, values)
	if err == nil {
		err = queuesettings.CheckSupported(next, q.b.Level())
	}
	if err == nil && next.Ordered != q.state.Ordered {
		err = c.checkEmpty()
	}
	return next, err
}

// applySettings returns next with the given values set, or an error if a value is invalid.
func applySettings(next rq.Settings, values map[string]string) (rq.Settings, error) {
	for name, value := range values {
		if err := queuesettings.Set(&next, name, value); err != nil {
			return next, err
		}
	}
	return next, queuesettings.Check(next)
}

// checkShardEmpty is checkEmpty for a request of the first shard.
func (c *controls) checkShardEmpty() error {
	c.q.mu.Lock()
	defer c.q.mu.Unlock()
	return c.checkEmpty()
}

// checkEmpty returns an error if the queue has unacknowledged records that prevent turning per-key ordering on
// or off. The caller must hold q.mu.
func (c *controls) checkEmpty() error {
	// Drop the prefetched records first, so that they do not count as unacknowledged.
	if err := c.reader.rest(); err != nil {
		return err
	}
	if m := c.q.state.Schedule.Manifest(); c.q.state.Open() > 0 || m.HoldsKeys() || m.Counts()[schedule.Retrying] > 0 {
		return status.New(status.ConditionFailed, "cannot change the order setting while the queue has open (unacknowledged) records")
	}
	// Ordering assigns records to shards by key, but this shard may hold delayed records whose keys belong to
	// other shards.
	if s := c.q.state; s.IsSharded() && s.Number == 0 && !s.ByKey && s.Schedule.Len() > 0 {
		return status.New(status.ConditionFailed, "cannot change the order setting of a sharded queue while it has delayed records")
	}
	return nil
}
