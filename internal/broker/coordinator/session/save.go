package session

import (
	"context"
	"errors"

	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
	"github.com/quirelog/quire/status"
)

// Save schedules a write of the current state and returns a channel that receives the result. The caller must
// hold s.mu.
func (s *Session) Save() <-chan error {
	done, first := s.addSaveWaiter()
	if first {
		s.env.Go(s.saveAll)
	}
	return done
}

// SaveInline is like Save, but if no write is in flight it returns a function that performs the write, instead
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
	first, err := s.owner.Save(done)
	if err != nil {
		done <- err
	}
	return done, first
}

// SaveLast schedules a final write of the state, after which this broker gives up the group or queue. The
// caller must hold s.mu.
func (s *Session) SaveLast() <-chan error {
	s.owner.Release()
	return s.Save()
}

// AwaitSave waits for the result of a save. If ctx is canceled or the coordinator closes first, it returns a
// status.Unknown error.
func (s *Session) AwaitSave(ctx context.Context, done <-chan error) error {
	if len(done) > 0 { // the first call of ctx.Done allocates
		return <-done
	}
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

// IsLast reports whether the session closes after its next write. The caller must hold s.mu.
func (s *Session) IsLast() bool { return s.owner.Released() }

// Saving reports whether a write is in flight or about to start. The caller must hold s.mu.
func (s *Session) Saving() bool { return s.owner.Saving() }

// MarkUnsaved notes a change of the state that no request waits to see written. The caller must hold s.mu.
func (s *Session) MarkUnsaved() { s.owner.MarkUnsaved() }

// Unsaved reports whether MarkUnsaved has been called since the state was last encoded. The caller must hold s.mu.
func (s *Session) Unsaved() bool { return s.owner.Unsaved() }

// Serial returns a number that is unique to the value being written. The caller must hold s.mu.
func (s *Session) Serial() uint64 { return s.owner.Serial() }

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
	w, ok := s.owner.BeginWrite()
	if !ok {
		return false
	}
	s.table.writes.Inc()
	if !w.Inherited {
		w.Value.State = s.handler.Encode(s.delta.takeBuffer(s.size))
	}
	s.size = len(w.Value.State)
	withEntries, whole := s.outbox.Take(), s.writeWhole
	s.writeWhole = false

	s.mu.Unlock()
	s.shrink(&w, whole)
	result := s.put(&w, withEntries)
	if result.Err == nil {
		s.table.observer.OnWrite(&s.Target, result.Version, s.altered || s.IsOpened())
	}
	s.mu.Lock()

	c := s.owner.EndWrite(&w, result)
	if result.Err == nil {
		s.releaseBase(w.Value.Base)
	}
	if c.Durable {
		s.handler.OnDurable()
	}
	if c.Closed {
		s.onClose()
	}
	complete(c.Waiters, c.Err)
	complete(c.Abandoned, s.Err())
	return c.More
}

// put performs a write, together with the entries that the outbox has taken for it. The caller must not hold s.mu.
func (s *Session) put(w *ownership.Write, withEntries bool) (r ownership.Result) {
	r.Epoch = s.Store.LeaderEpoch(s.Key) // read before the write, whose success then confirms ownership in this epoch
	if withEntries {
		r.Version, r.Err = s.outbox.Put(s.storeKey, w.Value.Append(nil), w.IfVersion)
	} else {
		r.Version, r.Err = s.Store.Put(s.env.Ctx, s.storeKey, w.Value.Append(nil), w.IfVersion)
	}
	r.Deposed = errors.Is(r.Err, statestore.ErrDeposed)
	return r
}

func complete(waiters []chan<- error, err error) {
	for _, done := range waiters {
		done <- err
	}
}
