package erasure

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/wire/quirev1"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// stepOn passes a request to the Eraser of a node, which may be this one.
func (e *Eraser) stepOn(ctx context.Context, store ident.StoreID, q *quirev1.EraseStepRequest) (*quirev1.EraseStepResponse, []byte, error) {
	if store != e.cfg.Self {
		return rpc.EraseStep.CallForPayload(ctx, e.cfg.RPC, store, q)
	}
	return e.step(ctx, q)
}

// member is a node that has not been removed from the cluster. Name is empty on a single-node broker.
type member struct {
	Name    string
	Store   ident.StoreID
	Running bool
}

// members returns the nodes in this broker's copy of the catalog, or only this one on a single-node broker.
func (e *Eraser) members() (list []member) {
	if e.cfg.Standalone {
		return []member{{Store: e.cfg.Self, Running: true}}
	}
	for _, n := range e.cfg.Control.Nodes() {
		if !n.Lost {
			list = append(list, member{n.Name, n.Store, n.Store == e.cfg.Self || e.cfg.Members.Running(n.Store)})
		}
	}
	return list
}

// downNodes describes the members that are not running, or returns "".
func (e *Eraser) downNodes() string {
	var names []string
	for _, m := range e.members() {
		if !m.Running {
			names = append(names, m.Name)
		}
	}
	switch slices.Sort(names); len(names) {
	case 0:
		return ""
	case 1:
		return "node " + names[0] + " is down: start it, or remove it from the cluster and destroy its disk"
	}
	return "nodes " + strings.Join(names, ", ") + " are down: start them, or remove them from the cluster and destroy their disks"
}

// leaderOf returns the store that leads a range or should take it over, or zero if there is none, and reports whether it is
// this broker's.
func (e *Eraser) leaderOf(cr *catalog.Range) (store ident.StoreID, local bool) {
	store = e.cfg.Members.LeaderOf(cr)
	return store, store == e.cfg.Self
}

// deletionPollInterval is how often awaitDeletions checks the store.
const deletionPollInterval = 50 * time.Millisecond

// awaitDeletions returns once the store has deleted the segments that the catalog had dropped before the call.
func (e *Eraser) awaitDeletions(ctx context.Context) error {
	created, _ := e.cfg.Store.CreatedSince(0) // before the barrier, since a segment enters the catalog before any store
	if err := e.cfg.Control.Barrier(ctx); err != nil {
		return err
	}
	var left []ident.SegmentID
	e.cfg.Control.View(func(c *catalog.Catalog) {
		for _, v := range c.Vnodes() {
			for _, r := range v.RetiredOn(e.cfg.Self) {
				left = append(left, r.Segment)
			}
		}
	})
	for i := 0; i < len(created) && !e.cfg.Standalone; i++ { // only a cluster has orphans
		e.cfg.Control.View(func(c *catalog.Catalog) {
			m := &created[i]
			if use := c.UseOf(e.cfg.Self, m.Range, m.ID); m.Range != 0 && (use == catalog.SegmentDropped || use == catalog.RangeDropped) {
				left = append(left, m.ID)
			}
		})
	}
	for ; ; tasks.Pause(ctx, deletionPollInterval) {
		left = slices.DeleteFunc(left, func(id ident.SegmentID) bool { _, here := e.cfg.Store.Segment(id); return !here })
		if len(left) == 0 {
			return nil
		}
		if ctx.Err() != nil {
			return status.New(status.Unavailable, "%d removed segments are still on the disk: see the node's log", len(left))
		}
	}
}
