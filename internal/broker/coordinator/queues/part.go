package queues

import (
	"context"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

var errNoPart = status.New(status.ReaderNotFound, "the queue shard no longer exists")

// firstPart loads the stored state of the queue's first shard. It returns errNoPart if the queue is being
// deleted or now has a different number of shards.
func (q *queue) firstPart(ctx context.Context) (*rq.State, error) {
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
func (q *queue) partState(ctx context.Context, stored []byte) (first *rq.State, state []byte, err error) {
	if first, err = q.firstPart(ctx); err != nil {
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

// OnTakeover runs when this broker has become the coordinator of a queue shard, before it serves requests.
//
// The first shard resumes any settings change or deletion that has not reached all shards. Every other shard
// applies the settings that the first shard has stored. It reads them after it has taken ownership, so it is
// notified of any change that the read misses.
func (q *queue) OnTakeover(ctx context.Context) error {
	if q.part.Number > 0 {
		return q.syncWithFirstPart(ctx)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.resume()
	return nil
}

// syncWithFirstPart applies the queue-wide settings, which the queue's first shard stores, to this shard. It
// unloads this shard if the queue has been deleted, replaced or reset.
func (q *queue) syncWithFirstPart(ctx context.Context) error {
	first, err := q.firstPart(ctx)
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
	q.Notify() // the queue may have been resumed
	return nil
}

// Admit rejects requests whose sender has an outdated view of how the queue is sharded, and all requests while
// the queue is being deleted.
func (q *queue) Admit(part rq.Part, m wire.Message) error {
	if (IsRoutable(m) || part.IsSharded()) && part != q.state.Part {
		return errRerouted
	}
	if !q.state.IsSharded() {
		return nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.state.Deleting {
		return coord.ErrDeleted
	}
	return nil
}

// servePart handles an internal request for one shard of a queue, sent by another shard or by a broker that
// routes client requests.
func (q *queue) servePart(ctx context.Context, m *peerpb.QueuePartRequest) (*peerpb.QueuePartResponse, error) {
	out := &peerpb.QueuePartResponse{}
	switch m.Kind {
	case peerpb.QueuePartRequest_KIND_WAIT:
		_, err := q.whenReady(ctx, time.Now().Add(coord.MaxLongPoll), 1, func(time.Duration) {})
		return out, err
	case peerpb.QueuePartRequest_KIND_FOLLOW:
		return out, q.syncWithFirstPart(ctx)
	case peerpb.QueuePartRequest_KIND_DESCRIBE:
		d, unread, err := q.describeOpen(ctx)
		if err == nil {
			out.Cursor = unread.From.Encode()
			out.Description, err = d.MarshalVT()
		}
		return out, err
	case peerpb.QueuePartRequest_KIND_CHECK_EMPTY:
		q.mu.Lock()
		defer q.mu.Unlock()
		return out, q.checkEmpty()
	case peerpb.QueuePartRequest_KIND_COUNT_DEAD:
		err := q.awaitMove(ctx, &q.deadLetterJob)
		q.mu.Lock()
		defer q.mu.Unlock()
		out.Dead = q.state.Dead
		return out, err
	case peerpb.QueuePartRequest_KIND_CLEAR_MISSED:
		return out, q.clearOwnMissed(ctx)
	case peerpb.QueuePartRequest_KIND_RELEASE_DEAD:
		q.mu.Lock()
		q.loadRedriven()
		q.mu.Unlock()
		return out, q.ensureDeadLettered(ctx, m.DeadLetters)
	}
	return nil, coord.ErrUnexpectedRequest
}
