package node

import (
	"context"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// This file has the methods that package erasure uses.

// Eraser is this node's part of package erasure.
type Eraser struct {
	// Step advances a step of an erasure. It returns the response and its payload.
	Step func(context.Context, *quirev1.EraseStepRequest) (*quirev1.EraseStepResponse, []byte, error)
	// Delay returns why the node may miss the deadline for erasing deleted data, or "".
	Delay func() string
}

// SetEraser installs the eraser. Until then, the steps that other nodes request fail.
func (b *Broker) SetEraser(e Eraser) { b.eraser.Store(e) }

// EraseStepOn passes a request to the Eraser of a node, which may be this one.
func (b *Broker) EraseStepOn(ctx context.Context, store ident.StoreID, q *quirev1.EraseStepRequest) (*quirev1.EraseStepResponse, []byte, error) {
	if store != b.owner.Store {
		return rpc.EraseStep.CallForPayload(ctx, b.rpc, store, q)
	}
	return b.handleEraseStep(ctx, q)
}

func (b *Broker) handleEraseStep(ctx context.Context, q *quirev1.EraseStepRequest) (*quirev1.EraseStepResponse, []byte, error) {
	e, ok := b.eraser.Load().(Eraser)
	if !ok {
		return nil, nil, status.New(status.Unavailable, "the node is still starting")
	}
	return e.Step(ctx, q)
}

// Member is a node that has not been removed from the cluster. Name is empty on a single-node broker.
type Member struct {
	Name    string
	Store   ident.StoreID
	Running bool
}

// Members returns the nodes in this broker's copy of the catalog, or only this one on a single-node broker.
func (b *Broker) Members() (list []Member) {
	if b.cluster == nil {
		return []Member{{Store: b.owner.Store, Running: true}}
	}
	for _, n := range b.Topics.Nodes() {
		if !n.Lost {
			list = append(list, Member{n.Name, n.Store, n.Store == b.owner.Store || b.members.Running(n.Store)})
		}
	}
	return list
}

// LeaderOf returns the store that leads a range or should take it over, or zero if there is none, and reports whether it is
// this broker's.
func (b *Broker) LeaderOf(cr *catalog.Range) (store ident.StoreID, local bool) {
	store = b.members.LeaderOf(cr)
	return store, store == b.owner.Store
}

// HasBucket reports whether the broker is configured with a bucket.
func (b *Broker) HasBucket() bool { return b.cfg.Bucket != nil }

// WipeStore removes the remains of deleted segments from the data directory; see storage.Store.Wipe.
func (b *Broker) WipeStore(ctx context.Context) error { return b.store.Wipe(ctx) }

// Quarantined returns the directory of the files that a repair has set aside, and reports whether there are any.
func (b *Broker) Quarantined() (dir string, some bool) { return b.store.Quarantined() }

// deletionPollInterval is how often AwaitDeletions checks the store.
const deletionPollInterval = 50 * time.Millisecond

// AwaitDeletions returns once the store has deleted the segments that the catalog had dropped before the call.
func (b *Broker) AwaitDeletions(ctx context.Context) error {
	created, _ := b.store.CreatedSince(0) // before the barrier, since a segment enters the catalog before any store
	if err := b.control.Barrier(ctx); err != nil {
		return err
	}
	var left []ident.SegmentID
	b.control.View(func(c *catalog.Catalog) {
		for _, v := range c.Vnodes() {
			for _, r := range v.RetiredOn(b.owner.Store) {
				left = append(left, r.Segment)
			}
		}
	})
	for i := 0; i < len(created) && b.cluster != nil; i++ { // only a cluster has orphans
		b.control.View(func(c *catalog.Catalog) {
			m := &created[i]
			if use := c.UseOf(b.owner.Store, m.Range, m.ID); m.Range != 0 && (use == catalog.SegmentDropped || use == catalog.RangeDropped) {
				left = append(left, m.ID)
			}
		})
	}
	for ; ; tasks.Pause(ctx, deletionPollInterval) {
		left = slices.DeleteFunc(left, func(id ident.SegmentID) bool { _, here := b.store.Segment(id); return !here })
		if len(left) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return status.New(status.Unavailable, "%d removed segments are still on the disk: see the node's log", len(left))
		}
	}
}
