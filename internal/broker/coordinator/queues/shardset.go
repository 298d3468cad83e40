package queues

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/session"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// shardSet connects one shard of a queue to the others. For an unsharded queue, there are no others.
//
// The first shard handles all queue-wide requests. It stores a change and then asks the other shards to read it from the
// store, retrying until all have done so. The notification carries no data, so a crash or a late message is harmless.
type shardSet struct {
	q *instance
	// resuming is true while a background goroutine propagates a settings change.
	resuming bool
}

var errNoPart = status.New(status.ReaderNotFound, "the queue shard no longer exists")

func partRequest(s *session.Target, kind peerpb.QueuePartRequest_Kind) *peerpb.QueuePartRequest {
	return &peerpb.QueuePartRequest{Topic: s.Topic, Queue: s.Name, Kind: kind}
}

// callOthers sends a request to all other shards of the queue concurrently and returns their responses. It
// does nothing for an unsharded queue. It is safe to retry.
func (sh *shardSet) callOthers(ctx context.Context, m *peerpb.QueuePartRequest) ([]*peerpb.QueuePartResponse, error) {
	q := sh.q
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
func (sh *shardSet) publish(ctx context.Context) error {
	q := sh.q
	q.mu.Lock()
	revision, done := q.state.Revision, q.own.Save()
	q.mu.Unlock()
	if err := q.own.AwaitSave(ctx, done); err != nil || !q.state.IsSharded() {
		return err
	}
	if _, err := sh.callOthers(ctx, q.partRequest(peerpb.QueuePartRequest_KIND_FOLLOW)); err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.MarkPropagated(revision)
	q.own.MarkUnsaved()
	return nil
}

// resume finishes, in the background, a settings change that has not yet reached all shards of the queue. The caller must
// hold q.mu.
func (sh *shardSet) resume() {
	q := sh.q
	if sh.resuming || !q.state.Pending {
		return
	}
	sh.resuming = true
	q.env.Go(func() {
		if err := sh.publish(q.env.Ctx); coord.IsPermanent(err) && q.env.Ctx.Err() == nil {
			q.env.Log.Warn("failed to propagate change to all queue shards", "topic", q.topic, "queue", q.name, "err", err)
		}
		q.mu.Lock()
		defer q.mu.Unlock()
		sh.resuming = false
	})
}

// firstPart loads the stored state of the queue's first shard. It returns errNoPart if the queue is being
// deleted or now has a different number of shards.
func (sh *shardSet) firstPart(ctx context.Context) (*rq.State, error) {
	q := sh.q
	stored, err := q.svc.dir.ReadResident(ctx, q.key, 0)
	if err != nil {
		return nil, err
	}
	if l := rq.LayoutOf(stored); l.Of != q.part.Of || l.Deleting {
		return nil, errNoPart
	}
	return q.svc.inspectQueue(q.key, stored)
}

// partState loads what a queue shard other than the first needs to start. It returns the first shard's state,
// and the state to resume from: the shard's own stored state or, if it has none yet, the initial state that the
// first shard keeps for it.
func (sh *shardSet) partState(ctx context.Context, stored []byte) (first *rq.State, state []byte, err error) {
	q := sh.q
	if first, err = sh.firstPart(ctx); err != nil {
		return nil, nil, err
	}
	if state := first.PartState(q.part.Number, stored); state != nil {
		return first, state, nil
	}
	if stored, err = q.svc.dir.ReadResident(ctx, q.key, q.part.Number); err != nil || first.PartState(q.part.Number, stored) != nil {
		return nil, nil, coord.ErrNotCoordinator // another broker has initialized the shard in the meantime
	}
	return nil, nil, status.New(status.DataCorrupt,
		"a shard of queue %q is missing, possibly because a backup was taken during its deletion: run `quire queue delete %s %s`, "+
			"which loses its position and its dead letters", q.name, q.topic, q.name)
}

// onTakeover runs when this broker has become the coordinator of a queue shard, before it serves requests.
//
// The first shard resumes any settings change that has not reached all shards. Every other shard
// applies the settings that the first shard has stored. It reads them after it has taken ownership, so it is
// notified of any change that the read misses.
func (sh *shardSet) onTakeover(ctx context.Context) error {
	q := sh.q
	if q.part.Number > 0 {
		return sh.syncWithFirstPart(ctx)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	sh.resume()
	return nil
}

// syncWithFirstPart applies the queue-wide settings, which the queue's first shard stores, to this shard. It
// unloads this shard if the queue has been deleted, replaced or reset.
func (sh *shardSet) syncWithFirstPart(ctx context.Context) error {
	q := sh.q
	first, err := sh.firstPart(ctx)
	gone := status.CodeOf(err) == status.ReaderNotFound || err == nil && first.LayoutID != q.state.LayoutID
	if err == nil || gone {
		err = q.own.ConfirmOwnership(ctx)
	}
	if err != nil {
		return err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if gone {
		q.own.Close(coord.ErrNotCoordinator)
		return errNoPart
	}
	if q.state.NeedsReset(first) {
		q.own.Close(errReset) // the reset is applied when the shard is loaded again
		return errReset
	}
	q.state.ApplySettings(first)
	q.notify() // the queue may have been resumed
	return nil
}

// admit rejects requests whose sender has an outdated view of how the queue is sharded.
func (sh *shardSet) admit(part rq.Part, m wire.Message) error {
	if (IsRoutable(m) || part.IsSharded()) && part != sh.q.state.Part {
		return errRerouted
	}
	return nil
}
