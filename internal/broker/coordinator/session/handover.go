package session

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/state/ownership"
)

// drainTimeout is how long a handover waits for in-flight requests.
const drainTimeout = 500 * time.Millisecond

// HandOver transfers the groups and queues in the selected state stores to other brokers. It saves their states,
// including the queues' leases so that receipts stay valid, and then calls move, which must transfer leadership of the
// ranges that hold the states. Requests that arrive in the meantime are retried at the new coordinator.
func (t *Table) HandOver(ctx context.Context, stores func(number int) bool, move func(context.Context)) {
	t.handoverMu.Lock()
	defer t.handoverMu.Unlock()
	t.setMoving(stores)
	defer t.setMoving(nil)
	var writing sync.WaitGroup
	// Include the sessions that are still loading, which may be about to take over the leases of another handover.
	for _, s := range t.where(func(s *Session) bool { return s.Store != nil && stores(s.StoreNumber) }) {
		writing.Go(func() {
			if t.env.Await(ctx, s.opened, coord.Timeout) == nil && s.IsOpened() {
				s.handOver(ctx)
			}
		})
	}
	writing.Wait()
	move(ctx)
}

// StopLoading makes the table load no more states. It precedes the last HandOver of a broker, whose leases then stay in the
// stored states for the next coordinator, wherever their stores go afterwards.
func (t *Table) StopLoading() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
}

func (t *Table) setMoving(moving func(int) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.moving = moving
}

// setStore records which store has the state of s. It fails while this broker is handing that store over, and after StopLoading.
func (t *Table) setStore(ctx context.Context, s *Session, number int) error {
	store, err := t.dir.Store(ctx, number)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped || t.moving != nil && t.moving(number) {
		return coord.ErrNotCoordinator
	}
	s.Store, s.StoreNumber = store, number
	return nil
}

// quiesce stops accepting requests for the group or queue, and waits up to drainTimeout for those in flight. It
// returns false if the group or queue is already unloaded or being handed over to another broker.
func (s *Session) quiesce(ctx context.Context) bool {
	s.mu.Lock()
	if !s.owner.HandOver() {
		s.mu.Unlock()
		return false
	}
	drained := make(chan struct{})
	if s.drained = drained; s.owner.Drained() {
		close(drained)
	}
	s.handler.Notify() // waiting claims retry at the next coordinator
	s.mu.Unlock()
	_ = s.env.Await(ctx, drained, drainTimeout)
	return true
}

// handOver saves the state for the next coordinator and closes the session.
func (s *Session) handOver(ctx context.Context) {
	// A move to another store may be in progress. It either closes the session or is canceled.
	for !s.quiesce(ctx) {
		if s.isClosed() || s.env.Await(ctx, nil, coord.PollInterval) != nil {
			return
		}
	}
	err := s.handler.Flush(ctx)
	if err == nil {
		s.mu.Lock()
		done := s.SaveLast()
		s.mu.Unlock()
		err = s.AwaitSave(ctx, done)
	}
	if err != nil {
		s.env.Log.Warn("failed to hand over a group or queue, whose leased jobs may be delivered again", "topic", s.Topic, "name", s.Name, "err", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Close(coord.ErrNotCoordinator)
}

func (s *Session) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owner.Phase() == ownership.Closed
}
