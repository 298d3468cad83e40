package coordinator

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// The first shard of a sharded queue handles all queue-wide requests. It stores a change and then asks the
// other shards to read it from the store, retrying until all have done so. The notification carries no data, so
// a crash or a late message is harmless.

func (s *requestTarget) partRequest(kind peerpb.QueuePartRequest_Kind) *peerpb.QueuePartRequest {
	return &peerpb.QueuePartRequest{Topic: s.topic, Queue: s.name, Kind: kind}
}

// callOtherParts sends a request to all other shards of the queue concurrently and returns their responses. It
// does nothing for an unsharded queue. It is safe to retry.
func (q *queue) callOtherParts(ctx context.Context, m *peerpb.QueuePartRequest) ([]*peerpb.QueuePartResponse, error) {
	answers := make([]*peerpb.QueuePartResponse, max(q.state.Of-1, 0))
	var asking errgroup.Group
	for i := range answers {
		asking.Go(func() error {
			answer, err := q.c.callPart(ctx, q.requestTarget, rq.Part{Number: i + 1, Of: q.state.Of}, node.TypeQueuePart, m)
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
	revision, done := q.state.Revision, q.save()
	q.mu.Unlock()
	if err := q.awaitSave(ctx, done); err != nil || !q.state.IsSharded() {
		return err
	}
	if _, err := q.callOtherParts(ctx, q.partRequest(peerpb.QueuePartRequest_KIND_FOLLOW)); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.MarkPropagated(revision)
	q.unsaved = true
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
	q.c.tasks.Go(func() {
		err := q.publish(q.c.ctx)
		if err == nil && deleting {
			if err = q.confirmOwnership(q.c.ctx); err == nil {
				err = q.c.erase(q.c.ctx, q.key, q.state.Of)
			}
		}
		if isPermanent(err) && q.c.ctx.Err() == nil {
			q.c.log.Warn("failed to propagate change to all queue shards", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.resuming = false; err == nil && deleting {
			q.closeSession(errDeleted)
		}
	})
}

// deleteParts deletes a sharded queue. Once the Deleting flag is durable, any later coordinator completes the
// deletion.
func (q *queue) deleteParts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, coordinatorTimeout)
	defer cancel()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Deleting = true
	for q.closedErr == nil {
		q.resume()
		changed := q.changed
		q.mu.Unlock()
		err := q.c.await(ctx, changed, pollInterval)
		q.mu.Lock()
		if err != nil {
			return status.New(status.Unknown, "queue deletion is pending until all of its brokers respond: %w", err)
		}
	}
	if q.closedErr != error(errDeleted) {
		return q.closedErr
	}
	return nil
}
