package session

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/status"
)

// ErrMoveRefused means that requests or transactions did not finish in time for a move.
var ErrMoveRefused = status.New(status.Overloaded, "the group or queue is too busy to be moved now")

// moveTo moves the group or queue to the state store with the given number; see ownership.Location.
//
// It returns nil if the state is already in
// that store, or if the queue is sharded and so cannot move. After a move it returns coord.ErrNotCoordinator, so that the
// request is retried at the destination, which then loads the state.
func (s *Session) moveTo(ctx context.Context, number int) error {
	if number >= statestore.MaxStores {
		return coord.ErrUnexpectedRequest
	}
	if s.handler.Pinned() || number == s.StoreNumber {
		return s.ConfirmOwnership(ctx)
	}
	if err := s.table.dir.CheckStores(ctx, s.Key, 0, number); err != nil {
		return err
	}
	if err := s.Drain(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	done := s.SaveLastTo(number)
	s.mu.Unlock()
	_ = s.AwaitSave(ctx, done) // the retry finds out whether the move is committed
	return coord.ErrNotCoordinator
}

// Drain stops accepting requests, and waits for in-flight requests and unfinished transactions, so that one last write can
// capture the whole state. If that takes too long, it accepts requests again and returns an error.
func (s *Session) Drain(ctx context.Context) error {
	if !s.quiesce(ctx) {
		return coord.ErrNotCoordinator
	}
	s.mu.Lock()
	busy := !s.owner.Drained() // these requests could still change a lease after the last write
	s.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	// Outbox entries stay in this store, so after a move or sharding nothing would reserve their inputs.
	busy = busy || s.outbox.AwaitEmpty(limited) != nil
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner.Released() {
		return coord.ErrNotCoordinator // the session has resigned in the meantime
	}
	if busy {
		s.owner.CancelHandOver()
		return ErrMoveRefused
	}
	return nil
}

// SaveLastTo is like SaveLast, and also moves the state to the store with the given number. The caller must hold
// s.mu.
func (s *Session) SaveLastTo(number int) <-chan error {
	s.owner.MoveTo(number, s.table.b.Now(), directory.RandomSerial())
	return s.Save()
}
