package coordinator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/broker/node"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/format/wire"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/state/outbox"
	rq "github.com/quirelog/quire/internal/state/queue"
	"github.com/quirelog/quire/status"
)

// storeOfRequest returns the number of the state store that a request addresses, if it addresses a store instead of a
// group or queue.
func storeOfRequest(m wire.Message) (number int, ok bool) {
	switch m := m.(type) {
	case *peerpb.RelayRequest:
		return int(m.Store), true
	case *quirev1.CommitRequest:
		return 0, m.Queue == "" && m.Member == nil || checkInput(m) != nil
	}
	return 0, false
}

// handleStoreRequest serves a request for a state store, locally or at the store's leader. While the store has no
// leader, it retries for up to coordinatorTimeout.
func (c *Coordinator) handleStoreRequest(ctx context.Context, number int, t wire.Type, m wire.Message) (res wire.Message, err error) {
	if commit, ok := m.(*quirev1.CommitRequest); ok {
		if err := checkInput(commit); err != nil {
			return nil, err
		}
	}
	for since := time.Now(); ; {
		var store *statestore.Store
		if store, err = c.partStore(ctx, number); err != nil {
			return nil, err
		}
		if to := store.Home([]byte(statestore.FenceKey)); to.IsZero() {
			res, err = c.serveStoreRequest(ctx, number, m)
		} else {
			res, err = c.b.Forward(ctx, to, rq.Part{}, t, m)
		}
		if status.CodeOf(err) != status.Unavailable || time.Since(since) > coordinatorTimeout || c.await(ctx, nil, pollInterval) != nil {
			return res, err
		}
	}
}

// serveStoreRequest serves a request for a state store that this broker leads.
func (c *Coordinator) serveStoreRequest(ctx context.Context, number int, m wire.Message) (wire.Message, error) {
	if number < 0 || number >= len(c.stores) {
		return nil, errUnexpectedRequest
	}
	store, err := c.partStore(ctx, number)
	if err != nil {
		return nil, err
	}
	if !store.Home([]byte(statestore.FenceKey)).IsZero() {
		return nil, errNotCoordinator
	}
	if commit, ok := m.(*quirev1.CommitRequest); ok {
		return c.commitMessage(ctx, store, commit)
	}
	return c.describeRelay(ctx, store, m.(*peerpb.RelayRequest))
}

// describeRelay reports on the relay of a store, and pauses or resumes it if the request says so (T16).
func (c *Coordinator) describeRelay(ctx context.Context, store *statestore.Store, m *peerpb.RelayRequest) (*peerpb.RelayResponse, error) {
	out, r := &peerpb.RelayResponse{}, c.runningRelay(store)
	if m.PauseMs != nil {
		// Only a relay that has not been replaced knows of all transactions.
		err := c.checkRelay(store)
		if err == nil {
			r, err = c.relayOf(ctx, store)
		}
		if err != nil {
			return nil, unavailable(err)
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
			Topic: stuck.Topic.Name, Transactions: uint64(stuck.Entries), ForMs: uint64(stuck.For.Milliseconds()), Error: messageOf(stuck.Err),
		})
	}
	return out, nil
}

// askRelays sends a request to the relays of all state stores. The response of a store that fails is nil.
func (c *Coordinator) askRelays(ctx context.Context, pauseMs *uint32) ([]*peerpb.RelayResponse, error) {
	names := statestore.StateTopics()
	responses := make([]*peerpb.RelayResponse, len(names))
	var asking errgroup.Group
	for number, name := range names {
		// A pause creates store 0 if necessary. Otherwise the cluster's first transaction could start during the pause.
		if !c.b.KnowsStateStore(name) && (number > 0 || pauseMs == nil) {
			continue
		}
		asking.Go(func() error {
			res, err := c.handleStoreRequest(ctx, number, node.TypeRelay, &peerpb.RelayRequest{Store: uint32(number), PauseMs: pauseMs})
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
	r.c.relays.dropped.Add(float64(s.Dropped - r.dropped))
	r.dropped = s.Dropped
	return s
}

// stuckTransactions describes the target topic that has blocked the transactions of this group or queue for the longest
// time. It returns nil if none is stuck.
func (h *ownedState) stuckTransactions() (worst *quirev1.StuckTransactions) {
	r := h.c.runningRelay(h.store)
	if r == nil {
		return nil
	}
	for _, s := range r.status().Stuck {
		if waited := uint64(s.For.Milliseconds()); slices.Contains(s.Readers, string(h.key)) && waited >= worst.GetWaitedMs() {
			worst = &quirev1.StuckTransactions{Topic: s.Topic.Name, WaitedMs: waited, Error: messageOf(s.Err)}
		}
	}
	return worst
}

// txMetrics holds the counters of transactions.
type txMetrics struct {
	committed, rejected, dropped prometheus.Counter
}

func (c *Coordinator) registerTxMetrics() {
	finished := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "quire_transactions_total", Help: "Total number of finished transactions by outcome: committed or condition_failed.",
	}, []string{"outcome"})
	m := &c.relays.txMetrics
	m.committed, m.rejected = finished.WithLabelValues("committed"), finished.WithLabelValues("condition_failed")
	m.dropped = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "quire_transaction_effects_dropped_total", Help: "Total number of effects of transactions whose topic had been deleted.",
	})
	gauge := func(name, help string, add func(sum float64, s outbox.Status) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() (sum float64) {
			for _, r := range c.allRelays() {
				sum = add(sum, r.status())
			}
			return sum
		})
	}
	c.b.Registry().MustRegister(finished, m.dropped,
		gauge("quire_transactions_unfinished", "Number of transactions that this broker is applying.",
			func(sum float64, s outbox.Status) float64 { return sum + float64(s.Entries) }),
		gauge("quire_transaction_oldest_seconds", "Time for which this broker has been applying its oldest transaction, in seconds.",
			func(sum float64, s outbox.Status) float64 { return max(sum, s.Oldest.Seconds()) }),
	)
}

func (c *Coordinator) countFinished(finished []outbox.Stored) {
	for _, e := range finished {
		if e.Entry.Rejected {
			c.relays.rejected.Inc()
		} else {
			c.relays.committed.Inc()
		}
	}
}
