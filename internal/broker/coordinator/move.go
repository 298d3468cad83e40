package coordinator

import (
	"context"
	"errors"
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/broker/statestore"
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

const (
	// moveCheckTimeout limits the check that the stores of a move are available.
	moveCheckTimeout = 2 * time.Second
)

var errMoveRefused = status.New(status.Overloaded, "the group or queue is too busy to be moved now")

// moveTo moves the group or queue to the state store with the given number. It returns nil if the state is already in
// that store, or if the queue is sharded and so cannot move. After a move it returns errNotCoordinator, so that the
// request is retried at the destination, which then loads the state.
func (h *ownedState) moveTo(ctx context.Context, number int) error {
	if number >= statestore.MaxStores || !h.c.b.Level().Has(feature.SpreadReaders) {
		return errUnexpectedRequest
	}
	if q, ok := h.session.(*queue); ok && q.state.IsSharded() || number == h.storeNumber {
		return h.confirmOwnership(ctx)
	}
	if err := h.checkStores(ctx, 0, number); err != nil {
		return err
	}
	if err := h.drain(ctx); err != nil {
		return err
	}
	h.mu.Lock()
	done := h.saveLastTo(number)
	h.mu.Unlock()
	_ = h.awaitSave(ctx, done) // the retry finds out whether the move is committed
	return errNotCoordinator
}

// checkStores returns an error unless the given state stores respond, so that a healthy group or queue is not moved to
// an unavailable store.
func (h *ownedState) checkStores(ctx context.Context, numbers ...int) error {
	ctx, cancel := context.WithTimeout(ctx, moveCheckTimeout)
	defer cancel()
	for _, number := range numbers {
		if _, err := h.c.readValue(ctx, number, statestore.HostedKey(h.key)); err != nil {
			return status.New(status.Unavailable, "state store %d does not respond: %w", number, err)
		}
	}
	return nil
}

// drain stops accepting requests, waits for in-flight requests and unfinished transactions, and flushes the session, so
// that one last write can capture the whole state. If that fails or takes too long, it accepts requests again and
// returns an error.
func (h *ownedState) drain(ctx context.Context) error {
	if !h.quiesce(ctx) {
		return errNotCoordinator
	}
	h.mu.Lock()
	busy := h.requests > 0 // these requests could still change a lease after the last write
	h.mu.Unlock()
	limited, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	err := error(errMoveRefused)
	// Outbox entries stay in this store, so after a move or sharding nothing would reserve their inputs.
	if !busy && h.awaitNoEntries(limited) == nil {
		err = h.session.flush(ctx)
	}
	if err != nil {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.moving = false
	}
	return err
}

// saveLastTo is like saveLast, and also moves the state to the store with the given number. The caller must hold
// h.mu.
func (h *ownedState) saveLastTo(number int) <-chan error {
	switch {
	case number == h.storeNumber:
		return h.saveLast()
	case h.role == statestore.Resident:
		h.role, h.placement.Lineage = statestore.Pointer, randomSerial()
	default:
		h.role = statestore.Leaving
	}
	// The generation follows the clock, so that it also exceeds those that a restored backup has left in other
	// stores.
	h.placement.Store, h.placement.Generation = number, max(h.placement.Generation+1, uint64(h.c.b.Now()))
	return h.saveLast()
}

// confirmArrival completes a move by removing the copy of the state from the directory's pointer. It runs after the
// first write of the state to the destination store. That write may have been delayed until after the state moved again
// or was deleted, so confirmArrival returns errNotCoordinator if the pointer's placement has changed.
func (h *ownedState) confirmArrival(ctx context.Context, entry storedValue) error {
	for len(entry.State) > 0 {
		pointer := entry.Value
		pointer.Serial, pointer.State = randomSerial(), nil
		err := h.c.replaceEntry(ctx, h.key, &entry, &pointer)
		if err == nil {
			return nil
		}
		if errors.Is(err, statestore.ErrDeposed) {
			entry, err = h.c.readValue(ctx, 0, h.key)
		}
		if err != nil || entry.Placement != pointer.Placement {
			return errNotCoordinator
		}
	}
	return nil
}
