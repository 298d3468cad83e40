package coordinator

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// Names of the queue settings.
const (
	maxAttempts = "max-attempts"
	order       = "order"
	backoff     = "backoff"
)

// settings returns the queue's settings as strings. The caller must hold q.mu.
func (q *queue) settings() *quirev1.QueueSettings {
	values := map[string]string{maxAttempts: strconv.FormatUint(uint64(q.state.MaxAttempts), 10), order: "none"}
	if q.state.Ordered {
		values[order] = "key"
	}
	if q.state.Backoff > 0 {
		values[backoff] = formatDuration(q.state.Backoff)
	}
	return &quirev1.QueueSettings{Values: values}
}

// formatDuration formats d without trailing zero units, for example "1h" instead of "1h0m0s".
func formatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// alter changes the queue's settings and, if the queue is sharded, propagates them to all its shards.
func (q *queue) alter(ctx context.Context, m *quirev1.AlterQueueRequest) (*quirev1.AlterQueueResponse, error) {
	values := m.GetSettings().GetValues()
	q.mu.Lock()
	next, err := q.changedSettings(values)
	reorders := next.Ordered != q.state.Ordered
	q.mu.Unlock()
	if err == nil && reorders {
		_, err = q.callOtherParts(ctx, q.partRequest(peerpb.QueuePartRequest_KIND_CHECK_EMPTY))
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
	next := q.state.Settings
	for name, value := range values {
		if err := applySetting(&next, name, value); err != nil {
			return next, err
		}
	}
	switch {
	case next.Backoff > 0 && q.c.b.Level() < 2:
		return next, status.New(status.NotSupported,
			"queue setting %s requires a newer version on all nodes: finish the upgrade, see `quire cluster nodes`", backoff)
	case next.Ordered != q.state.Ordered:
		return next, q.checkEmpty()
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

// applySetting parses value and stores it in the named setting of s.
func applySetting(s *rq.Settings, name, value string) error {
	switch name {
	case maxAttempts:
		n, err := strconv.ParseUint(value, 10, 32)
		if err != nil {
			return status.New(status.InvalidArgument,
				"%s must be a non-negative integer (0 means unlimited), got %q", maxAttempts, value)
		}
		s.MaxAttempts = uint32(n)
	case order:
		if value != "key" && value != "none" {
			return status.New(status.InvalidArgument, "%s must be key or none, got %q", order, value)
		}
		s.Ordered = value == "key"
	case backoff:
		d, err := catalog.ParseDuration(value)
		if err != nil || d > rq.MaxBackoff {
			return status.New(status.InvalidArgument,
				"%s must be 0 or a duration between 1ms and %s, got %q", backoff, formatDuration(rq.MaxBackoff), value)
		}
		s.Backoff = d
	default:
		return status.New(status.InvalidArgument,
			"unknown queue setting %q: valid settings are %s, %s and %s", name, maxAttempts, order, backoff)
	}
	return nil
}
