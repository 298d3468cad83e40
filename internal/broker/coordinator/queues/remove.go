package queues

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// maxRemovalPause is the longest pause between two attempts to finish a deletion.
const maxRemovalPause = 5 * time.Second

// remover deletes a queue. It runs on the first shard.
//
// It first stores the Deleting flag, which commits the deletion: a coordinator that loads the flag serves no request, and finishes
// the work. It then closes all shards, and only then erases their data. So an interruption never leaves a queue that lacks jobs.
type remover struct {
	q      *instance
	shards *shardSet
	// begun is set once a deletion has been requested or loaded.
	begun atomic.Bool

	// The fields below are guarded by q.mu. done is nil until the work starts, and is closed when it ends. err is the result of
	// the last attempt.
	done chan struct{}
	err  error
}

// Delete implements session.Handler.
func (h *queue) Delete(ctx context.Context) error {
	return h.transactions.pending.Without(ctx, h.remover.remove)
}

// remove starts the deletion, and waits for it unless it is held up by a failure.
func (rm *remover) remove(ctx context.Context) error {
	q := rm.q
	q.mu.Lock()
	defer q.mu.Unlock()
	q.state.Deleting = q.state.Deleting || q.canStoreDeletion()
	rm.begun.Store(true)
	rm.resume()
	for done := rm.done; ; {
		var err error
		q.unlocked(func() { err = q.env.Await(ctx, done, coord.Timeout) })
		select {
		case <-done:
			return rm.err
		default:
		}
		if err = cmp.Or(rm.err, err); err != nil {
			return status.New(status.Unknown, "the deletion of the queue has begun, and continues once all of its stores respond: %s", coord.MessageOf(err))
		}
	}
}

// resume starts the work if the queue is being deleted, and reports whether it is. The caller must hold q.mu.
func (rm *remover) resume() (deleting bool) {
	if deleting = rm.begun.Load(); deleting && rm.done == nil {
		rm.done = make(chan struct{})
		rm.q.env.Go(rm.run)
	}
	return deleting
}

// admit rejects a request if the queue is being deleted.
func (rm *remover) admit() error {
	if !rm.begun.Load() {
		return nil
	}
	rm.q.mu.Lock()
	defer rm.q.mu.Unlock()
	rm.resume()
	return coord.ErrDeleted
}

// run works until the queue is gone, another coordinator has taken over, or the broker stops.
func (rm *remover) run() {
	q := rm.q
	defer close(rm.done)
	if !rm.retry(rm.shards.publish, func(error) bool { return q.own.Err() != nil }) {
		return
	}
	q.svc.addRemoving(q.key, 1)
	defer q.svc.addRemoving(q.key, -1)
	q.mu.Lock()
	q.own.Close(coord.ErrDeleted)
	q.mu.Unlock()
	e := &eraser{svc: q.svc, key: q.key, parts: q.state.Of, confirm: rm.confirm}
	rm.retry(e.erase, func(err error) bool { return err == error(coord.ErrNotCoordinator) })
}

// confirm returns coord.ErrNotCoordinator if another session has written the state.
func (rm *remover) confirm(ctx context.Context) error {
	l, err := rm.q.svc.dir.LookUp(ctx, rm.q.key)
	if err != nil {
		return err
	}
	return rm.q.own.CheckNoSuccessor(&l)
}

// retry repeats a step until it succeeds, and reports false if it has given up. It calls isFinal with q.mu held.
func (rm *remover) retry(step func(context.Context) error, isFinal func(error) bool) bool {
	q := rm.q
	for pause := coord.PollInterval; ; pause = min(2*pause, maxRemovalPause) {
		err := step(q.env.Ctx)
		q.mu.Lock()
		first, final := rm.err == nil, err == nil || isFinal(err) || q.env.Ctx.Err() != nil
		rm.err = err
		q.mu.Unlock()
		if final {
			return err == nil
		}
		if first {
			q.env.Log.Warn("failed to finish the deletion of a queue, retrying", "topic", q.topic, "queue", q.name, "err", err)
		}
		_ = q.env.Await(q.env.Ctx, nil, pause)
	}
}

// Remove implements session.Service. It needs no Deleting flag, because the queue cannot be loaded.
func (svc *Service) Remove(ctx context.Context, key, entry []byte) error {
	svc.addRemoving(key, 1)
	defer svc.addRemoving(key, -1)
	svc.sessions.CloseDeleted(key)
	// No new queue can get the keys of a deleted topic.
	e := &eraser{svc: svc, key: key, parts: rq.LayoutOf(entry).Of, confirm: func(context.Context) error { return nil }}
	if _, exists := svc.b.TopicName(ident.TopicID(key[1:])); exists {
		var err error
		if e.confirm, err = svc.watchEntry(ctx, key); err != nil {
			return err
		}
	}
	return e.erase(ctx)
}

// watchEntry returns a function that fails once the directory entry of a queue has changed. It does not decode the entry, which
// may be corrupt.
func (svc *Service) watchEntry(ctx context.Context, key []byte) (func(context.Context) error, error) {
	main, err := svc.dir.Main(ctx)
	if err != nil {
		return nil, err
	}
	before, err := main.Get(ctx, key)
	return func(ctx context.Context) error {
		now, err := main.Get(ctx, key)
		if err == nil && now.Version != before.Version {
			return coord.ErrNotCoordinator
		}
		return err
	}, err
}

// isRemoving reports whether this broker is deleting a queue, whose state may then name data that is gone.
func (svc *Service) isRemoving(key []byte) bool {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	return svc.removing[string(key)] > 0
}

func (svc *Service) addRemoving(key []byte, n int) {
	svc.mu.Lock()
	defer svc.mu.Unlock()
	if svc.removing[string(key)] += n; svc.removing[string(key)] == 0 {
		delete(svc.removing, string(key))
	}
}
