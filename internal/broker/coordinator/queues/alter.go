package queues

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/queuesettings"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// settings returns the queue's settings as strings. The caller must hold q.mu.
func (q *queue) settings() *quirev1.QueueSettings {
	values := queuesettings.Values(q.state.Settings)
	if q.state.Backoff == 0 {
		delete(values, queuesettings.Backoff)
	}
	return &quirev1.QueueSettings{Values: values}
}

// alter changes the queue's settings and, if the queue is sharded, propagates them to all its shards.
func (q *queue) alter(ctx context.Context, m *quirev1.AlterQueueRequest) (*quirev1.AlterQueueResponse, error) {
	values := m.GetSettings().GetValues()
	q.mu.Lock()
	next, err := q.changedSettings(values)
	reorders := next.Ordered != q.state.Ordered
	q.mu.Unlock()
	if err == nil && reorders {
		_, err = q.callOtherParts(ctx, partRequest(&q.own.Target, peerpb.QueuePartRequest_KIND_CHECK_EMPTY))
	}
	if err == nil && m.ClearMissed {
		err = q.clearMissed(ctx)
	}
	if err != nil {
		return nil, err
	}
	q.mu.Lock()
	if next, err = q.changedSettings(values); err != nil { // validate again: the lock was released
		q.mu.Unlock()
		return nil, err
	}
	q.state.Settings = next
	q.state.Revise()
	out := &quirev1.AlterQueueResponse{Settings: q.settings()}
	q.mu.Unlock()
	return out, q.publish(ctx)
}

// changedSettings returns the queue's settings with the requested changes applied, or an error if a change is
// invalid or cannot be made now. The caller must hold q.mu.
func (q *queue) changedSettings(values map[string]string) (rq.Settings, error) {
	next, err := applySettings(q.state.Settings, values, q.b.Level())
	if err == nil && next.Ordered != q.state.Ordered {
		err = q.checkEmpty()
	}
	return next, err
}

// applySettings returns next with the given values set, or an error if a value is invalid or needs a higher feature level.
func applySettings(next rq.Settings, values map[string]string, level feature.Level) (rq.Settings, error) {
	for name, value := range values {
		if err := queuesettings.Set(&next, name, value); err != nil {
			return next, err
		}
	}
	if next.Backoff > 0 && !level.Has(feature.QueueState2) {
		return next, status.New(status.NotSupported,
			"queue setting %s requires a newer version on all nodes: finish the upgrade, see `quire cluster nodes`", queuesettings.Backoff)
	}
	return next, nil
}

// checkEmpty returns an error if the queue has unacknowledged records that prevent turning per-key ordering on
// or off. The caller must hold q.mu.
func (q *queue) checkEmpty() error {
	if !q.reader.running {
		// Drop the prefetched records first, so that they do not count as unacknowledged.
		if err := q.releaseReadAhead(); err != nil {
			return err
		}
	}
	if q.state.Open() > 0 {
		return status.New(status.ConditionFailed, "cannot change the order setting while the queue has open (unacknowledged) records")
	}
	// Ordering assigns records to shards by key, but this shard may hold delayed records whose keys belong to
	// other shards.
	if s := q.state; s.IsSharded() && s.Number == 0 && !s.ByKey && s.Scheduled > 0 {
		return status.New(status.ConditionFailed, "cannot change the order setting of a sharded queue while it has delayed records")
	}
	return nil
}
