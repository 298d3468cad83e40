package session

import (
	"context"
	"sync"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/state/ownership"
)

// drainTimeout is how long a handover waits for in-flight requests.
const drainTimeout = 500 * time.Millisecond

// HandOver is the only way in which this broker gives up state stores. It saves the groups and queues in the selected stores,
// including the queues' leases so that receipts stay valid, and logs those that it could not save. It then calls move, which must
// transfer the leadership of the stores that this broker still leads. Requests that arrive in the meantime are retried at the new
// coordinator. Calls may overlap.
func (t *Table) HandOver(ctx context.Context, stores func(number int) bool, move func(context.Context)) {
	t.addHandovers(stores, 1)
	defer t.addHandovers(stores, -1)
	var writing sync.WaitGroup
	for _, s := range t.where(func(s *Session) bool { return s.Store != nil && stores(s.StoreNumber) }) {
		writing.Go(func() {
			if err := s.HandOver(ctx); err != nil {
				t.env.Log.Warn("failed to hand over a group or queue, whose leased jobs may be delivered again", "topic", s.Topic, "name", s.Name, "err", err)
			}
		})
	}
	writing.Wait()
	move(ctx)
}

// recall is a request to the other brokers to hand over what they still have in one state store.
type recall struct {
	// epoch is this broker's leader epoch for the store, and done is closed once the others have responded.
	epoch ident.Epoch
	done  chan struct{}
}

// awaitRecall gives the previous leader of a session's store the chance to save its leases, before the takeover fences it.
//
// A leader whose disk rejects a write must step down at once, so it cannot hand over first. But its sessions' writes are
// conditional, and go to whichever broker leads the store. If it saves a state now, the takeover fails, and the next attempt loads
// the leases. One request covers all sessions of a store for the epoch.
func (t *Table) awaitRecall(ctx context.Context, s *Session) error {
	t.mu.Lock()
	number, r := s.StoreNumber, t.recalls[s.StoreNumber]
	if r.epoch < s.takeoverEpoch {
		r = recall{s.takeoverEpoch, make(chan struct{})}
		t.recalls[number] = r
		t.env.Go(func() {
			defer close(r.done)
			t.b.RecallSessions(t.env.Ctx, number)
		})
	}
	t.mu.Unlock()
	return t.env.Await(ctx, r.done, coord.Timeout)
}

// StopLoading makes the table load no more states. It precedes the last HandOver of a broker, whose leases then stay in the
// stored states for the next coordinator, wherever their stores go afterwards.
func (t *Table) StopLoading() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stopped = true
}

func (t *Table) addHandovers(stores func(number int) bool, delta int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for number := range t.handovers {
		if stores(number) {
			t.handovers[number] += delta
		}
	}
}

// setStore records which store has the state of s. It fails while this broker is handing that store over, and after StopLoading.
func (t *Table) setStore(ctx context.Context, s *Session, number int) error {
	store, err := t.dir.Store(ctx, number)
	if err != nil {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stopped || t.handovers[number] > 0 {
		return coord.ErrNotCoordinator
	}
	s.Store, s.StoreNumber = store, number
	return nil
}

// quiesce stops accepting requests for the group or queue, and waits up to drainTimeout for those in flight. It
// returns false if the group or queue is already unloaded or being handed over to another broker.
func (s *Session) quiesce(ctx context.Context) bool {
	s.mu.Lock()
	drained := s.beginDrain()
	s.mu.Unlock()
	if drained != nil {
		_ = s.env.Await(ctx, drained, drainTimeout)
	}
	return drained != nil
}

// beginDrain is the first half of quiesce. It returns the channel to wait for, or nil. The caller must hold s.mu.
func (s *Session) beginDrain() <-chan struct{} {
	if !s.owner.HandOver() {
		return nil
	}
	if s.drained = make(chan struct{}); s.owner.Drained() {
		close(s.drained)
	}
	s.handler.Notify() // waiting claims retry at the next coordinator
	return s.drained
}

// Resign makes the session reject further requests, and close after one more write, which includes the leases. The next request
// loads the state again. The caller must hold s.mu.
func (s *Session) Resign() {
	s.beginDrain()
	s.SaveLast()
}

// HandOver saves the state for the next coordinator, which closes the session. If ctx is done first, the last write stays
// scheduled, because it keeps the leases whenever it arrives before the takeover.
func (s *Session) HandOver(ctx context.Context) error {
	// A session that is still loading may be about to take over the leases of another handover, and one that is moving to
	// another store is either closed or resumed. Another handover closes it too.
	for !s.IsOpened() || !s.quiesce(ctx) {
		if s.isClosed() {
			return nil
		}
		if err := s.env.Await(ctx, nil, coord.PollInterval); err != nil {
			return err
		}
	}
	s.mu.Lock()
	done := s.SaveLast()
	s.mu.Unlock()
	return s.AwaitSave(ctx, done)
}

func (s *Session) isClosed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.owner.Phase() == ownership.Closed
}
