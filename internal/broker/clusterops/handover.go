package clusterops

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/statestore"
	"github.com/quirelog/quire/internal/broker/topics"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
)

// Handover transfers the leadership of this node's ranges to other nodes, before a shutdown and while the node is draining.
// It leaves the state stores and side stores to the coordinator, which moves them with their sessions. It is safe for concurrent use.
type Handover struct{ cfg Config }

// NewHandover returns a Handover.
func NewHandover(cfg Config) *Handover { return &Handover{cfg} }

// maxConcurrentTransfers limits the number of leadership transfers in flight.
const maxConcurrentTransfers = 32

// HandOver transfers this node's ranges to other nodes. This avoids the delay of failure detection: appends wait for only one
// catalog command. Ranges that no other node can lead stay here.
func (h *Handover) HandOver(ctx context.Context) {
	if h.cfg.Cluster == nil {
		return
	}
	// Transfer internal topics first, because the requests of many topics wait for them.
	var own, others []*topics.Range
	for _, r := range slices.DeleteFunc(h.cfg.Topics.LedRanges(), isPlacedByCoordinator) {
		if r.Topic().Info().Name.IsInternal() {
			own = append(own, r)
		} else {
			others = append(others, r)
		}
	}
	if len(own)+len(others) == 0 {
		return
	}
	moved := h.transferRanges(ctx, own) + h.transferRanges(ctx, others)
	h.cfg.Log.Info("transferred range leadership to other nodes", "ranges", moved, "left", len(own)+len(others)-moved)
}

func isPlacedByCoordinator(r *topics.Range) bool { return statestore.IsPaired(r.Topic().Info().Name) }

// transferRanges transfers leadership of the ranges concurrently and returns how many were transferred.
func (h *Handover) transferRanges(ctx context.Context, ranges []*topics.Range) int {
	nodes := h.cfg.Control.Nodes()
	var moved atomic.Int64
	var moving errgroup.Group
	moving.SetLimit(maxConcurrentTransfers)
	for _, r := range ranges {
		heir, ok := h.transferTarget(nodes, r)
		if !ok {
			continue
		}
		moving.Go(func() error {
			if err := r.TransferLeadership(ctx, heir); err != nil {
				h.cfg.Log.Warn("failed to transfer leadership", "topic", r.Topic().Name(), "range", r.ID(), "err", err)
				return nil // continue with the other ranges
			}
			moved.Add(1)
			return nil
		})
	}
	_ = moving.Wait()
	return int(moved.Load())
}

// transferTarget chooses a live node that has free disk space and accepts leaders to take over a range. It returns false if there is
// none.
func (h *Handover) transferTarget(nodes []*catalog.Node, r *topics.Range) (heir catalog.Owner, any bool) {
	cr, ok := r.Topic().Info().Range(r.ID())
	if !ok {
		return heir, false
	}
	members := h.cfg.Members
	usable := func(s ident.StoreID) bool {
		return s != h.cfg.Self && members.Alive(s) && !members.Full(s) && !members.DeclinesLeaders(s)
	}
	return planner.TransferTarget(nodes, usable, cr)
}

// Run keeps transferring this node's ranges to other nodes while the node is marked as draining, until ctx is done.
func (h *Handover) Run(ctx context.Context) {
	for range tasks.Every(ctx, h.cfg.Interval) {
		if n := h.self(); n != nil && n.Draining {
			h.drainRanges(ctx)
		}
	}
}

// drainStepTimeout limits each step of one attempt to move the ranges, so that one without a quorum does not hold back
// the others.
const drainStepTimeout = 10 * time.Second

// drainRanges transfers the ranges of this node that another node can lead.
func (h *Handover) drainRanges(ctx context.Context) {
	nodes := h.cfg.Control.Nodes()
	owned := slices.DeleteFunc(h.cfg.Topics.OwnedRanges(), func(r *topics.Range) bool {
		_, any := h.transferTarget(nodes, r)
		return !any || isPlacedByCoordinator(r)
	})
	if len(owned) == 0 {
		return
	}
	var leading errgroup.Group
	leading.SetLimit(maxConcurrentTransfers)
	for _, r := range owned { // an idle range must be acquired before it can be transferred
		leading.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, drainStepTimeout)
			defer cancel()
			return r.EnsureLeader(ctx)
		})
	}
	_ = leading.Wait() // a range that has moved in the meantime needs no transfer
	ctx, cancel := context.WithTimeout(ctx, drainStepTimeout)
	defer cancel()
	h.HandOver(ctx)
}

// self returns this node's catalog entry, or nil if it has not registered yet.
func (h *Handover) self() (self *catalog.Node) {
	h.cfg.Control.View(func(s *catalog.Catalog) { self, _ = s.Root().Node(h.cfg.Self) })
	return self
}
