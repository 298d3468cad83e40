package session

import (
	"context"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/coordinator/directory"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/state/ownership"
)

// open loads the state and takes ownership of it. After a failure, the next request tries again with a new session.
func (s *Session) open() {
	defer close(s.opened)
	s.openErr = s.acquire()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.openErr != nil {
		s.Close(s.openErr)
	} else {
		s.owner.Serve()
	}
}

// acquire runs the phases ownership.Loading and ownership.TakingOver.
func (s *Session) acquire() error {
	ctx, cancel := context.WithTimeout(s.env.Ctx, coord.Timeout)
	defer cancel()
	l, err := s.load(ctx)
	if err != nil {
		return err
	}
	stored := l.State()
	isNew := stored == nil && s.Part.Number == 0
	if isNew {
		if err := s.table.admitReader(ctx, &s.Target); err != nil {
			return err
		}
	}
	found, err := s.handler.Restore(ctx, stored)
	if err != nil {
		return err
	}
	s.table.observer.OnLoad(&s.Target, l.Current())
	s.altered = isNew || s.restored || found.Repaired
	var inherited []byte
	if s.restored || found.Repaired {
		// This takes time in proportion to the delayed jobs and dead letters, so a timeout could fail it for ever.
		if err := s.handler.Reconcile(s.env.Ctx); err != nil {
			return err
		}
		ctx, cancel = context.WithTimeout(s.env.Ctx, coord.Timeout)
		defer cancel()
	} else if found.HandedOver {
		inherited = stored
	} else if s.Kind == directory.Queue && !isNew {
		if err := s.table.awaitRecall(ctx, s); err != nil {
			return err
		}
	}
	switch err = s.takeOver(ctx, &l, inherited); {
	case err == nil && isNew:
		s.table.readerCreated.Store(true)
	case err != nil && inherited != nil:
		s.env.Log.Info("failed to take over a queue that has leases", "topic", s.Topic, "queue", s.Name, "err", err)
	}
	return err
}

// load finds the state's store and reads the state.
func (s *Session) load(ctx context.Context) (l ownership.Location, err error) {
	number := s.Part.Number
	if number > 0 {
		l.Entry, err = s.table.dir.Read(ctx, number, s.Key)
	} else {
		l, err = s.table.dir.Settle(ctx, s.Key)
		number = l.Entry.Store
	}
	if err == nil {
		err = s.table.setStore(ctx, s, number)
	}
	if err != nil {
		return l, err
	}
	if s.storeKey = s.Key; l.Entry.Role == ownership.Pointer {
		s.storeKey = statestore.HostedKey(s.Key)
	}
	// The takeover's two writes store the full state, so that it does not wait for a new base to be stored.
	s.delta = deltaWriter{stored: l.Current().Base, skip: 2}
	s.takeoverEpoch = s.Store.LeaderEpoch(s.Key)
	s.restored = s.PredatesRestore(l.Current().Version)
	s.mu.Lock()
	defer s.mu.Unlock()
	return l, s.owner.Load(&l, number, s.takeoverEpoch)
}

// takeOver fences the earlier owners of the state at l, and finishes the move and the transactions that they have left.
func (s *Session) takeOver(ctx context.Context, l *ownership.Location, inherited []byte) error {
	s.mu.Lock()
	s.owner.TakeOver(directory.RandomSerial(), inherited)
	fenced := s.Save()
	s.mu.Unlock()
	if err := s.AwaitSave(ctx, fenced); err != nil {
		return err
	}
	if l.Entry.Role == ownership.Pointer {
		if err := s.table.dir.ConfirmArrival(ctx, s.Key, l.Entry); err != nil {
			return err
		}
	}
	if err := s.outbox.Load(ctx); err != nil {
		return err
	}
	if err := s.inherit(ctx); err != nil {
		return err
	}
	return s.handler.OnTakeover(ctx)
}

// inherit rewrites the stored state without the leases that the previous coordinator handed over.
func (s *Session) inherit(ctx context.Context) error {
	s.mu.Lock()
	if !s.owner.Inherit() {
		s.mu.Unlock()
		return nil
	}
	done := s.Save()
	s.mu.Unlock()
	return s.AwaitSave(ctx, done)
}
