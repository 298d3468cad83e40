package queues

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// The first shard of a sharded queue handles all queue-wide requests. It stores a change and then asks the
// other shards to read it from the store, retrying until all have done so. The notification carries no data, so
// a crash or a late message is harmless.

func partRequest(s *session.Target, kind peerpb.QueuePartRequest_Kind) *peerpb.QueuePartRequest {
	return &peerpb.QueuePartRequest{Topic: s.Topic, Queue: s.Name, Kind: kind}
}

// callOtherParts sends a request to all other shards of the queue concurrently and returns their responses. It
// does nothing for an unsharded queue. It is safe to retry.
func (q *queue) callOtherParts(ctx context.Context, m *peerpb.QueuePartRequest) ([]*peerpb.QueuePartResponse, error) {
	answers := make([]*peerpb.QueuePartResponse, max(q.state.Of-1, 0))
	var asking errgroup.Group
	for i := range answers {
		asking.Go(func() error {
			answer, err := q.svc.callPart(ctx, q.own.Target, rq.Part{Number: i + 1, Of: q.state.Of}, coord.TypeQueuePart, m)
			switch code := status.CodeOf(err); {
			case err == nil:
				answers[i] = answer.(*peerpb.QueuePartResponse)
			case code == status.ReaderNotFound && m.Kind == peerpb.QueuePartRequest_KIND_FOLLOW:
				return nil // the shard already knows that the queue was deleted
			case code == status.ReaderNotFound || code == status.Unknown:
				return status.New(status.Unavailable, "a queue shard is unavailable: %w", err)
			}
			return err
		})
	}
	return answers, asking.Wait()
}

// publish saves the queue's state and waits until all other shards of the queue have applied its settings.
func (q *queue) publish(ctx context.Context) error {
	q.mu.Lock()
	revision, done := q.state.Revision, q.own.Save()
	q.mu.Unlock()
	if err := q.own.AwaitSave(ctx, done); err != nil || !q.state.IsSharded() {
		return err
	}
	if _, err := q.callOtherParts(ctx, partRequest(&q.own.Target, peerpb.QueuePartRequest_KIND_FOLLOW)); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.MarkPropagated(revision)
	q.own.MarkUnsaved()
	return nil
}

// resume finishes, in the background, a settings change or a queue deletion that has not yet reached all shards
// of the queue. The caller must hold q.mu.
func (q *queue) resume() {
	deleting := q.state.Deleting
	if q.resuming || !q.state.Pending && !deleting {
		return
	}
	q.resuming = true
	q.env.Go(func() {
		err := q.publish(q.env.Ctx)
		if err == nil && deleting {
			if err = q.own.ConfirmOwnership(q.env.Ctx); err == nil {
				err = q.svc.erase(q.env.Ctx, q.key, q.state.Of)
			}
		}
		if coord.IsPermanent(err) && q.env.Ctx.Err() == nil {
			q.env.Log.Warn("failed to propagate change to all queue shards", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.resuming = false; err == nil && deleting {
			q.own.Close(coord.ErrDeleted)
		}
	})
}

// deleteParts deletes a sharded queue. Once the Deleting flag is durable, any later coordinator completes the
// deletion.
func (q *queue) deleteParts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, coord.Timeout)
	defer cancel()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Deleting = true
	for q.own.Err() == nil {
		q.resume()
		changed := q.changed
		q.mu.Unlock()
		err := q.env.Await(ctx, changed, coord.PollInterval)
		q.mu.Lock()
		if err != nil {
			return status.New(status.Unknown, "queue deletion is pending until all of its brokers respond: %w", err)
		}
	}
	if q.own.Err() != error(coord.ErrDeleted) {
		return q.own.Err()
	}
	return nil
}
