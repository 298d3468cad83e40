// Package session owns the stored state of groups and queues. It loads a state, fences the previous owner, writes the
// changes, and hands the state over to another broker or store. Package ownership has the rules, and a Handler decides
// what the state means.
//
// A new kind of session needs a directory.Kind and a Service, which is registered with the Table.
package session

import (
	"context"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/ownership"
)

// Session is a group or queue that this broker owns. It drives an ownership.Owner: it performs the writes, and calls the
// Handler and the Outbox.
type Session struct {
	// Target is immutable once its Store is set, which happens under Table.mu when the state has been located.
	Target
	env     *coord.Env
	table   *Table
	handler Handler
	outbox  Outbox
	// opened is closed when the attempt to load the state and take ownership of it has finished. openErr is the
	// result of that attempt.
	opened  chan struct{}
	openErr error
	// storeKey is the key of the state in its store.
	storeKey []byte
	// takeoverEpoch is this broker's leader epoch for the key's range when it loaded the state.
	takeoverEpoch ident.Epoch
	// restored is true if the loaded state comes from a backup.
	restored bool
	// altered is true if the takeover stores another state than it has loaded.
	altered bool
	// size is the size of the last encoded state, used to preallocate the next. Only the goroutine that writes the state
	// uses it and delta.
	size  int
	delta deltaWriter
	// writeWhole makes the next write store the whole state. It is guarded by mu.
	writeWhole bool

	// mu guards the fields below, and the state of the handler and the outbox.
	mu    sync.Mutex
	owner ownership.Owner[chan<- error]
	// drained is closed when a handover has no more requests to wait for.
	drained chan struct{}
}

// Mutex returns the session's lock, which also guards the state of its Handler and its Outbox.
func (s *Session) Mutex() *sync.Mutex { return &s.mu }

// Outbox returns the outbox that the session was created with.
func (s *Session) Outbox() Outbox { return s.outbox }

// Restored reports whether the loaded state comes from a backup.
func (s *Session) Restored() bool { return s.restored }

// PredatesRestore reports whether a version of any state store was written before this cluster was restored.
func (s *Session) PredatesRestore(version string) bool {
	v, err := keyindex.ParseVersion(version)
	return err == nil && v.Epoch > 0 && s.takeoverEpoch >= v.Epoch+catalog.MinRestoreEpochs
}

// IsOpened reports whether the attempt to take ownership has finished.
func (s *Session) IsOpened() bool {
	select {
	case <-s.opened:
		return true
	default:
		return false
	}
}

// Err returns the reason why the session was closed, or nil. The caller must hold s.mu.
func (s *Session) Err() error { return s.owner.Err() }

// Draining reports whether the session rejects requests because it is being handed over. Waiting requests must then
// return. The caller must hold s.mu.
func (s *Session) Draining() bool { return s.owner.Draining() }

// BeginRequest registers an in-flight request. It returns false during a handover.
func (s *Session) BeginRequest() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owner.BeginRequest()
}

// EndRequest unregisters an in-flight request.
func (s *Session) EndRequest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.owner.EndRequest() {
		close(s.drained)
	}
}

// HasLeaderLease reports whether ConfirmOwnership needs no write. The caller must hold s.mu.
func (s *Session) HasLeaderLease() bool { return s.owner.HasLease(s.Store.LeaderEpoch(s.Key)) }

// ConfirmOwnership returns nil if no other broker has taken over the state since the last write. Decisions made
// before the call may then be sent to clients.
func (s *Session) ConfirmOwnership(ctx context.Context) error {
	s.mu.Lock()
	if err := s.Err(); err != nil || s.HasLeaderLease() {
		s.mu.Unlock()
		return err
	}
	done := s.Save()
	s.mu.Unlock()
	err := s.AwaitSave(ctx, done)
	if errors.Is(err, statestore.ErrDeposed) {
		// The write was only an ownership check, so report the lost ownership even if its outcome is unknown.
		return coord.ErrNotCoordinator
	}
	return err
}

// CheckNoSuccessor returns an error if another session has written the state at l. Unlike ConfirmOwnership it needs no
// write, so it also works on a full disk, and once the session is closed.
func (s *Session) CheckNoSuccessor(l *ownership.Location) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if l.State() != nil && !s.owner.Wrote(&l.Current().Value) {
		return coord.ErrNotCoordinator
	}
	return nil
}

// Close gives up ownership. Pending and later requests fail with err. The caller must hold s.mu.
func (s *Session) Close(err error) {
	if closed, abandoned := s.owner.Close(err); closed {
		s.onClose()
		complete(abandoned, err)
	}
}

// onClose is called once, when the owner has closed. The caller must hold s.mu.
func (s *Session) onClose() {
	s.table.forget(s.id())
	if s.Err() == error(coord.ErrDeleted) {
		s.table.observer.OnDelete(&s.Target)
	}
	s.outbox.Abandon()
	s.handler.OnClose(s.Err())
	s.handler.Notify()
}
