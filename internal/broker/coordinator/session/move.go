package session

import (
	"context"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// A group or queue moves to another state store in up to three conditional writes (Q9):
//
//  1. Its coordinator's last write stores the final state, with the leases, and names the destination. This write
//     commits the move, and fences all earlier coordinators like any other write.
//  2. The directory entry is replaced by a pointer to the destination that holds the final state. For a state that
//     was resident in the directory, step 1 has done that already.
//  3. The destination's leader takes the state over from the pointer, and then removes it from there.
//
// Whichever broker loads the state next performs the missing steps, so a crash at any point loses nothing.

// ErrMoveRefused means that requests or transactions did not finish in time for a move.
var ErrMoveRefused = status.New(status.Overloaded, "the group or queue is too busy to be moved now")

// moveTo moves the group or queue to the state store with the given number. It returns nil if the state is already in
// that store, or if the queue is sharded and so cannot move. After a move it returns coord.ErrNotCoordinator, so that the
// request is retried at the destination, which then loads the state.
func (s *Session) moveTo(ctx context.Context, number int) error {
	if number >= statestore.MaxStores || !s.table.b.Level().Has(feature.SpreadReaders) {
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

// Drain stops accepting requests, waits for in-flight requests and unfinished transactions, and flushes the session, so
// that one last write can capture the whole state. If that fails or takes too long, it accepts requests again and
// returns an error.
func (s *Session) Drain(ctx context.Context) error {
	if !s.quiesce(ctx) {
		return coord.ErrNotCoordinator
	}
	s.mu.Lock()
	busy := s.requests > 0 // these requests could still change a lease after the last write
	s.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	err := error(ErrMoveRefused)
	// Outbox entries stay in this store, so after a move or sharding nothing would reserve their inputs.
	if !busy && s.outbox.AwaitEmpty(limited) == nil {
		err = s.handler.Flush(ctx)
	}
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.moving = false
	}
	return err
}

// SaveLastTo is like SaveLast, and also moves the state to the store with the given number. The caller must hold
// s.mu.
func (s *Session) SaveLastTo(number int) <-chan error {
	switch {
	case number == s.StoreNumber:
		return s.SaveLast()
	case s.role == ownership.Resident:
		s.role, s.placement.Lineage = ownership.Pointer, directory.RandomSerial()
	default:
		s.role = ownership.Leaving
	}
	// The generation follows the clock, so that it also exceeds those that a restored backup has left in other
	// stores.
	s.placement.Store, s.placement.Generation = number, max(s.placement.Generation+1, uint64(s.table.b.Now()))
	return s.SaveLast()
}
