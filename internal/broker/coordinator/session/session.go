// Package session owns the stored state of groups and queues. It loads a state, fences the previous owner, writes the
// changes, and hands the state over to another broker or store. A Handler decides what the state means.
package session

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// Session is the durable state of a group or queue while this broker owns it.
//
// Every write is a compare-and-set on the version of the stored value. A broker takes ownership by loading the
// value and writing it back before it serves any request. That write changes the version, so all later writes
// of the previous owner fail (Q1). Any failed write closes the session, because the state in memory may then be
// ahead of the store. The next request loads it again.
//
// Writes use group commit. At most one is in flight, and all requests that call save in the meantime share the
// next one.
//
// Responses that need no write, such as claims, must still not come from a deposed owner. They call
// ConfirmOwnership, which is free while this broker leads the key's range in the same epoch as at its last
// write, and costs a write otherwise.
type Session struct {
	env   *coord.Env
	table *Table
	Target
	handler Handler
	outbox  Outbox
	// opened is closed when the attempt to load the state and take ownership of it has finished. openErr is the
	// result of that attempt.
	opened  chan struct{}
	openErr error
	// located is true once the state's store is known. It is guarded by Table.mu, and the store does not change
	// afterwards.
	located bool
	// storeKey is the key of the state in its store.
	storeKey []byte
	// arrived is true if the store had no state when this broker took over: the group or queue is new, or has just
	// moved there.
	arrived bool
	// takeoverEpoch is this broker's leader epoch for the key's range when it loaded the state.
	takeoverEpoch ident.Epoch
	// restored is true if the loaded state comes from a backup, and repaired if it was corrupt.
	restored, repaired bool

	// mu guards the fields below and the state of the handler.
	mu sync.Mutex
	// version is the version of the stored value. term counts the changes of ownership. serial makes every
	// written value unique.
	version      string
	term, serial uint64
	// role and placement are the other fields of the stored value's header.
	role      ownership.Role
	placement ownership.Placement
	// handedOver, if not nil, is the loaded state, including the leases that the previous coordinator handed over. It
	// is written back unchanged until the takeover is complete, so that a failed takeover does not end those leases.
	// Until then a write does not store the state in memory, so the session must not start any background work.
	handedOver []byte
	// leaderEpoch is this broker's leader epoch for the key's range at the last successful write.
	leaderEpoch ident.Epoch
	// unsaved is true if the state has changes that no request is waiting to see written.
	unsaved bool
	waiting []chan<- error
	saving  bool
	// size is the size of the last encoded state, used to preallocate the next.
	size  int
	delta deltaWriter
	// last is true if this broker gives up the group or queue after the next write of its state.
	last      bool
	closedErr error
	// requests counts the in-flight requests. moving is true during a handover, when no new requests are
	// accepted. drained is then closed when requests reaches 0.
	requests int
	moving   bool
	drained  chan struct{}
}

// Mutex returns the session's lock, which also guards the state of its Handler and its Outbox.
func (s *Session) Mutex() *sync.Mutex { return &s.mu }

// Outbox returns the outbox that the session was created with.
func (s *Session) Outbox() Outbox { return s.outbox }

// Restored reports whether the loaded state comes from a backup.
func (s *Session) Restored() bool { return s.restored }

// Err returns the reason why the session was closed, or nil. The caller must hold s.mu.
func (s *Session) Err() error { return s.closedErr }

// Draining reports whether the session rejects requests because it is being handed over. Waiting requests must then
// return. The caller must hold s.mu.
func (s *Session) Draining() bool { return s.moving }

// IsLast reports whether the session closes after its next write. The caller must hold s.mu.
func (s *Session) IsLast() bool { return s.last }

// Saving reports whether a write is in flight or about to start. The caller must hold s.mu.
func (s *Session) Saving() bool { return s.saving }

// MarkUnsaved notes a change of the state that no request waits to see written. The caller must hold s.mu.
func (s *Session) MarkUnsaved() { s.unsaved = true }

// Unsaved reports whether MarkUnsaved has been called since the state was last encoded. The caller must hold s.mu.
func (s *Session) Unsaved() bool { return s.unsaved }

// Serial returns a number that is unique to the value being written. The caller must hold s.mu.
func (s *Session) Serial() uint64 { return s.serial }

// IsOpened reports whether the attempt to take ownership has finished.
func (s *Session) IsOpened() bool {
	select {
	case <-s.opened:
		return true
	default:
		return false
	}
}

// open loads the state and takes ownership of it with a first write.
func (s *Session) open() {
	defer close(s.opened)
	ctx, cancel := context.WithTimeout(s.env.Ctx, coord.Timeout)
	defer cancel()
	stored, entry, err := s.load(ctx)
	if err == nil && s.takeoverEpoch == 0 {
		// Only the leader of the range that stores the state may coordinate the group or queue; see
		// ConfirmOwnership.
		err = coord.ErrNotCoordinator
	}
	if err == nil && stored == nil && !s.Creates && s.Part.Number == 0 {
		err = cmp.Or(s.table.CheckKind(ctx, &s.Target), error(status.New(status.ReaderNotFound, "topic %q has no group or queue %q", s.Topic, s.Name)))
	}
	if err == nil && stored == nil && s.Part.Number == 0 {
		err = s.table.admitReader(ctx, &s.Target)
	}
	var found Restored
	if err == nil {
		found, err = s.handler.Restore(ctx, stored)
		s.repaired = found.Repaired
	}
	if err == nil && (s.restored || s.repaired) {
		// This takes time in proportion to the delayed jobs and dead letters, so a timeout could fail it for ever.
		err = s.handler.Reconcile(s.env.Ctx)
		ctx, cancel = context.WithTimeout(s.env.Ctx, coord.Timeout)
		defer cancel()
	}
	s.mu.Lock()
	if err != nil {
		s.openErr = err
		s.Close(err)
		s.mu.Unlock()
		return
	}
	s.term++
	// Start from a random serial number, so that two brokers that loaded the same state write different values and
	// each can recognize its own write.
	s.serial = directory.RandomSerial()
	if found.HandedOver && !s.restored && !s.repaired {
		s.handedOver = stored
	}
	done := s.Save()
	s.mu.Unlock()
	if s.openErr = s.AwaitSave(ctx, done); s.openErr == nil {
		s.openErr = s.table.dir.ConfirmArrival(ctx, s.Key, entry)
	}
	if s.openErr == nil {
		s.openErr = s.outbox.Load(ctx)
	}
	if s.openErr == nil {
		s.openErr = s.consumeHandover(ctx)
	}
	if s.openErr == nil {
		s.openErr = s.handler.OnTakeover(ctx)
	}
	if s.openErr != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.Close(s.openErr) // the next request tries again
	} else if stored == nil && s.Part.Number == 0 {
		s.table.readerCreated.Store(true)
	}
}

// consumeHandover rewrites the stored state without the leases that the previous coordinator handed over. That must
// happen before this broker grants a lease. Otherwise the next coordinator would continue with the same receipt nonce
// without knowing of the new lease.
func (s *Session) consumeHandover(ctx context.Context) error {
	s.mu.Lock()
	if s.handedOver == nil {
		s.mu.Unlock()
		return nil
	}
	s.handedOver = nil
	done := s.Save()
	s.mu.Unlock()
	return s.AwaitSave(ctx, done)
}

// load finds the state's store, reads the state, and sets the fields that describe the stored value. The state is nil
// if there is none. If the state is outside the directory, load also returns the pointer to it.
func (s *Session) load(ctx context.Context) (state []byte, pointer ownership.Stored, err error) {
	var l ownership.Location
	number := s.Part.Number
	if number > 0 {
		l.Entry, err = s.table.dir.Read(ctx, number, s.Key)
	} else {
		l, err = s.table.dir.Settle(ctx, s.Key)
		number = l.Entry.Store
	}
	if err == nil {
		err = s.setStore(ctx, number)
	}
	if err != nil {
		return nil, pointer, err
	}
	s.storeKey, s.version, s.term, s.arrived = s.Key, l.Entry.Version, l.Entry.Term, !l.Entry.Found()
	// The takeover's two writes store the full state, so that it does not wait for a new base to be stored.
	s.delta = deltaWriter{stored: l.Entry.Base, skip: 2}
	if l.Entry.Role == ownership.Pointer {
		pointer, s.arrived = l.Entry, !l.Arrived()
		s.storeKey, s.version = statestore.HostedKey(s.Key), l.Hosted.Version
		s.role, s.placement = ownership.Hosted, pointer.Placement
		if l.Arrived() {
			s.term, s.placement, s.delta.stored = l.Hosted.Term, l.Hosted.Placement, l.Hosted.Base
		}
	}
	s.takeoverEpoch = s.Store.LeaderEpoch(s.Key)
	if s.restored = s.PredatesRestore(l.Entry.Version); l.Entry.Role == ownership.Pointer && l.Arrived() {
		s.restored = s.PredatesRestore(l.Hosted.Version)
	}
	return l.State(), pointer, nil
}

// setStore records which store has the state. It fails while this broker is handing that store over.
func (s *Session) setStore(ctx context.Context, number int) error {
	store, err := s.table.dir.Store(ctx, number)
	if err != nil {
		return err
	}
	s.table.mu.Lock()
	defer s.table.mu.Unlock()
	if s.table.moving != nil && s.table.moving(number) {
		return coord.ErrNotCoordinator
	}
	s.Store, s.StoreNumber, s.located = store, number, true
	return nil
}

// nextValue returns the next value to store. The caller must hold s.mu.
func (s *Session) nextValue() ownership.Value {
	s.serial++
	v := ownership.Value{Term: s.term, Serial: s.serial, Role: s.role, Placement: s.placement, State: s.handedOver}
	if v.State == nil {
		v.State = s.handler.Encode(make([]byte, 0, s.size+s.size/8))
	}
	s.size = len(v.State)
	return v
}

// Save schedules a write of the current state and returns a channel that receives the result. The caller must
// hold s.mu.
func (s *Session) Save() <-chan error {
	done, first := s.addSaveWaiter()
	if first {
		s.env.Go(s.saveAll)
	}
	return done
}

// SaveInline is like save, but if no write is in flight it returns a function that performs the write, instead
// of starting a goroutine. The caller must call that function after releasing s.mu.
func (s *Session) SaveInline() (done <-chan error, write func()) {
	done, first := s.addSaveWaiter()
	if !first {
		return done, nil
	}
	return done, func() {
		if s.saveOnce() {
			s.env.Go(s.saveAll)
		}
	}
}

// addSaveWaiter returns a channel that receives the result of the next write. It also reports whether the
// caller must start the writer, because none is running. The caller must hold s.mu.
func (s *Session) addSaveWaiter() (_ <-chan error, first bool) {
	done := make(chan error, 1)
	if s.closedErr != nil {
		done <- s.closedErr
		return done, false
	}
	s.waiting = append(s.waiting, done)
	first, s.saving = !s.saving, true
	return done, first
}

// SaveLast schedules a final write of the state, after which this broker gives up the group or queue. The
// caller must hold s.mu.
func (s *Session) SaveLast() <-chan error {
	s.last = true
	return s.Save()
}

// AwaitSave waits for the result of a save. If ctx is canceled or the coordinator closes first, it returns a
// status.Unknown error.
func (s *Session) AwaitSave(ctx context.Context, done <-chan error) error {
	var unknown error
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		unknown = status.New(status.Unknown, "outcome of the state write is unknown: %w", ctx.Err())
	case <-s.env.Ctx.Done():
		unknown = status.New(status.Unknown, "the broker is shutting down")
	}
	select {
	case err := <-done: // prefer a result that arrived at the same time
		return err
	default:
		return unknown
	}
}

// Close gives up ownership. Pending and later requests fail with err. The caller must hold s.mu.
func (s *Session) Close(err error) {
	if s.closedErr == nil {
		s.closedErr = err
		s.table.forget(s.id())
		s.outbox.Abandon()
		s.handler.OnClose(err)
		s.handler.Notify()
	}
}

// saveAll writes the state repeatedly until no request is waiting for a write.
func (s *Session) saveAll() {
	for s.saveOnce() {
	}
}

// saveOnce writes the state once and sends the result to the requests that were waiting for a write. It reports
// whether more have arrived in the meantime.
func (s *Session) saveOnce() (more bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closedErr == nil {
		waiting, last := s.waiting, s.last
		s.waiting, s.unsaved = nil, false
		s.table.writes.Inc()
		value := s.nextValue()
		version, entries := s.version, s.outbox.Take()
		s.mu.Unlock()
		s.shrink(&value, version, last)
		leaderEpoch := s.Store.LeaderEpoch(s.Key) // read before the write, whose success then confirms ownership in this epoch
		var err error
		if entries {
			version, err = s.outbox.Put(s.storeKey, value.Append(nil), version)
		} else {
			version, err = s.Store.Put(s.env.Ctx, s.storeKey, value.Append(nil), version)
		}
		s.mu.Lock()
		switch {
		case err == nil:
			s.version, s.leaderEpoch = version, leaderEpoch
			s.releaseBase(value.Base)
			if s.handedOver == nil {
				s.handler.OnDurable()
			}
		case errors.Is(err, statestore.ErrDeposed):
			s.Close(coord.ErrNotCoordinator)
		default:
			s.Close(err)
		}
		// Report why the session was closed, unless the write's outcome is unknown, which its waiters must be
		// told.
		if status.CodeOf(err) != status.Unknown {
			err = s.closedErr
		}
		for _, done := range waiting {
			done <- err
		}
		if last {
			s.Close(coord.ErrNotCoordinator)
		}
	}
	if len(s.waiting) > 0 && s.closedErr == nil {
		return true
	}
	for _, done := range s.waiting {
		done <- s.closedErr
	}
	s.waiting, s.saving = nil, false
	return false
}

// HasLeaderLease reports whether this broker has led the key's range without interruption since its last write,
// so that ConfirmOwnership needs no write. The caller must hold s.mu.
func (s *Session) HasLeaderLease() bool {
	now := s.Store.LeaderEpoch(s.Key)
	return now != 0 && now == s.leaderEpoch
}

// ConfirmOwnership returns nil if no other broker has taken over the state since the last write. Decisions made
// before the call may then be sent to clients.
func (s *Session) ConfirmOwnership(ctx context.Context) error {
	s.mu.Lock()
	if s.closedErr != nil {
		defer s.mu.Unlock()
		return s.closedErr
	}
	if s.HasLeaderLease() {
		s.mu.Unlock()
		return nil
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

// PredatesRestore reports whether a version of any state store was written before this cluster was restored.
func (s *Session) PredatesRestore(version string) bool {
	v, err := keyindex.ParseVersion(version)
	return err == nil && v.Epoch > 0 && s.takeoverEpoch >= v.Epoch+catalog.MinRestoreEpochs
}
