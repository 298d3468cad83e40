package coordhost

import (
	"context"
	"sync"

	"github.com/quirelog/quire/internal/broker/membership"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// PlanStoreMoves returns this node's part of planner.PlaceStateStores: the moves of the state stores and side stores that it leads.
func (h *Host) PlanStoreMoves() []planner.StoreMove {
	members := h.cfg.Members
	if h.cfg.Cluster == nil || !members.CaughtUp() {
		return nil
	}
	pairs := make([]planner.StorePair, statestore.MaxStores)
	for number, name := range statestore.StateTopics() {
		if state := h.catalogRange(name); state != nil {
			pairs[number] = planner.StorePair{Range: state, Leader: members.LeaderOf(state)}
			if side := h.catalogRange(statestore.SideStore(number)); side != nil {
				pairs[number].SideLeader = members.LeaderOf(side)
			}
		}
	}
	return planner.OwnStoreMoves(h.cfg.Self, h.cfg.Control.Nodes(), members.CanTakeLeaders, pairs)
}

// catalogRange returns the only range of a store, or nil if the store is not in the local catalog.
func (h *Host) catalogRange(name string) (cr *catalog.Range) {
	h.cfg.Control.View(func(c *catalog.Catalog) {
		if t, ok := c.Lookup(statestore.CatalogName(name)); ok {
			cr = t.Ranges[0]
		}
	})
	return cr
}

// TransferStore carries out a move from PlanStoreMoves, and logs its result. The caller must have saved the sessions in the state store.
func (h *Host) TransferStore(ctx context.Context, m planner.StoreMove) {
	if !h.cfg.Members.CanTakeLeaders(m.To.Store) {
		return // the target has begun to stop, or has failed, while the sessions were saved
	}
	var moving sync.WaitGroup
	if m.Side {
		moving.Go(func() { h.giveAway(ctx, statestore.SideStore(m.Number), m.To) })
	}
	if m.State {
		h.giveAway(ctx, statestore.StateTopics()[m.Number], m.To)
	}
	moving.Wait()
}

// giveAway transfers the leadership of a store, unless another node has taken it in the meantime.
func (h *Host) giveAway(ctx context.Context, name string, to catalog.Owner) {
	moved := false
	t, err := h.cfg.Topics.LookupName(statestore.CatalogName(name))
	if err == nil {
		t.Refresh()
		moved, err = t.ActiveRange(0).GiveAway(ctx, to)
	}
	if err != nil {
		h.cfg.Log.Warn("failed to transfer leadership", "topic", name, "err", err)
	} else if moved {
		h.cfg.Log.Info("moved a state store to another node", "topic", name, "to", membership.NameOf(h.cfg.Control.Nodes(), to.Store))
	}
}

// RecallSessions asks the other nodes to save the sessions that they still have in a state store, which this node now leads, and
// waits for them. It leaves out the nodes that seem to have failed, so that it does not delay a failover.
func (h *Host) RecallSessions(ctx context.Context, store int) {
	if !h.canRecall() {
		return
	}
	h.callLivePeers(func(n *catalog.Node) {
		if _, err := rpc.RecallSessions.Call(ctx, h.cfg.RPC, n.Store, &peerpb.RecallSessionsRequest{Store: uint32(store)}); err != nil {
			h.cfg.Log.Info("failed to recall the queues of a state store, so any leases that the peer holds will end",
				"topic", statestore.StateTopics()[store], "peer", n.Name, "err", err)
		}
	})
}

// ServeRecalls passes the calls of RecallSessions at other nodes to save. It may be called only once.
func (h *Host) ServeRecalls(save func(ctx context.Context, store int)) {
	rpc.RecallSessions.Handle(h.cfg.RPC, func(ctx context.Context, q *peerpb.RecallSessionsRequest) (*peerpb.Done, error) {
		save(ctx, int(q.Store))
		return &peerpb.Done{}, nil
	})
}
