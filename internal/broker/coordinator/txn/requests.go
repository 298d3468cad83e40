package txn

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/coordinator/coord"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/outbox"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// StoreOf returns the number of the state store that a request addresses, if it addresses a store instead of a
// group or queue.
func StoreOf(m wire.Message) (number int, ok bool) {
	switch m := m.(type) {
	case *peerpb.RelayRequest:
		return int(m.Store), true
	case *quirev1.CommitRequest:
		return 0, m.Queue == "" && m.Member == nil || checkInput(m) != nil
	}
	return 0, false
}

// Handle serves a request for a state store, locally or at the store's leader. While the store has no
// leader, it retries for up to coord.Timeout.
func (rs *Relays) Handle(ctx context.Context, number int, t wire.Type, m wire.Message) (res wire.Message, err error) {
	if commit, ok := m.(*quirev1.CommitRequest); ok {
		if err := checkInput(commit); err != nil {
			return nil, err
		}
	}
	for since := time.Now(); ; {
		var store *statestore.Store
		if store, err = rs.dir.Store(ctx, number); err != nil {
			return nil, err
		}
		if to := store.Home([]byte(statestore.FenceKey)); to.IsZero() {
			res, err = rs.Serve(ctx, number, m)
		} else {
			res, err = rs.b.Forward(ctx, to, rq.Part{}, t, m)
		}
		if status.CodeOf(err) != status.Unavailable || time.Since(since) > coord.Timeout || rs.env.Await(ctx, nil, coord.PollInterval) != nil {
			return res, err
		}
	}
}

// Serve serves a request for a state store that this broker leads.
func (rs *Relays) Serve(ctx context.Context, number int, m wire.Message) (wire.Message, error) {
	if number < 0 || number >= statestore.MaxStores {
		return nil, coord.ErrUnexpectedRequest
	}
	store, err := rs.dir.Store(ctx, number)
	if err != nil {
		return nil, err
	}
	if !store.Home([]byte(statestore.FenceKey)).IsZero() {
		return nil, coord.ErrNotCoordinator
	}
	if commit, ok := m.(*quirev1.CommitRequest); ok {
		return rs.commitMessage(ctx, store, commit)
	}
	return rs.describeRelay(ctx, store, m.(*peerpb.RelayRequest))
}

// describeRelay reports on the relay of a store, and pauses or resumes it if the request says so (T16).
func (rs *Relays) describeRelay(ctx context.Context, store *statestore.Store, m *peerpb.RelayRequest) (*peerpb.RelayResponse, error) {
	out, r := &peerpb.RelayResponse{}, rs.runningRelay(store)
	if m.PauseMs != nil {
		// Only a relay that has not been replaced knows of all transactions.
		err := rs.checkRelay(store)
		if err == nil {
			r, err = rs.relayOf(ctx, store)
		}
		if err != nil {
			return nil, coord.Unavailable(err)
		}
		r.mu.Lock()
		r.pausedUntil = time.Now().Add(time.Duration(*m.PauseMs) * time.Millisecond)
		out.Activity = fmt.Sprint(r.fence, " ", r.admitted)
		r.mu.Unlock()
	}
	if r == nil {
		return out, nil
	}
	s := r.status()
	out.Unfinished = uint64(s.Entries)
	for _, stuck := range s.Stuck {
		out.Stuck = append(out.Stuck, &peerpb.StuckTarget{
			Topic: stuck.Topic.Name, Transactions: uint64(stuck.Entries), ForMs: uint64(stuck.For.Milliseconds()), Error: coord.MessageOf(stuck.Err),
		})
	}
	return out, nil
}

// AskAll sends a request to the relays of all state stores. The response of a store that fails is nil.
func (rs *Relays) AskAll(ctx context.Context, pauseMs *uint32) ([]*peerpb.RelayResponse, error) {
	names := statestore.StateTopics()
	responses := make([]*peerpb.RelayResponse, len(names))
	var asking errgroup.Group
	for number, name := range names {
		// A pause creates store 0 if necessary. Otherwise the cluster's first transaction could start during the pause.
		if !rs.b.KnowsStateStore(name) && (number > 0 || pauseMs == nil) {
			continue
		}
		asking.Go(func() error {
			res, err := rs.Handle(ctx, number, coord.TypeRelay, &peerpb.RelayRequest{Store: uint32(number), PauseMs: pauseMs})
			if err == nil {
				responses[number] = res.(*peerpb.RelayResponse)
			}
			return err
		})
	}
	return responses, asking.Wait()
}

func (r *relay) status() outbox.Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.core.Status(r.now())
	r.relays.dropped.Add(float64(s.Dropped - r.dropped))
	r.dropped = s.Dropped
	return s
}
