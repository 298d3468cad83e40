// Package deleter removes the local segments and replicas that the catalog no longer needs.
//
// A catalog command that drops a replica retires it, and the entry stays until the store confirms the deletion. But a
// delayed replication message can create the segment after that confirmation. The deleter therefore also compares each
// new segment with the catalog once. If it is assigned to this store then, a later command retires it in the usual way.
package deleter

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/controlplane"
	"github.com/quirelog/quire/internal/storage"
)

// sweepInterval is how often the deleter looks for orphans, and retries failed deletions.
const sweepInterval = 10 * time.Second

// Catalog is the control plane, as controlplane.Control implements it.
type Catalog interface {
	Vnodes() []controlplane.Vnode
	View(func(*catalog.Catalog))
	Barrier(context.Context) error
	Propose(context.Context, catalog.Command) (catalog.Result, error)
}

// Replicas is the replication state of the local store, as replica.Host implements it.
type Replicas interface {
	Forget(ident.SegmentID)
	Drop(ident.RangeID)
	KnownRanges() []ident.RangeID
	CompactPromises() error
}

// Config holds the dependencies of a Deleter.
type Config struct {
	Store      *storage.Store
	Catalog    Catalog
	Replicas   Replicas
	Log        *slog.Logger
	SingleNode bool
	// Retired is signaled when the catalog may have retired more segments.
	Retired <-chan struct{}
}

// Deleter deletes the segments of one store. Only Run uses its state.
type Deleter struct {
	cfg Config
	// checked marks the segments that have been compared with the catalog.
	checked storage.CreationMark
	// unassigned holds local segments that the catalog assigns only to other stores. They could be assigned to this
	// one at any moment and count as replicas, so they are kept until the catalog drops them.
	unassigned []storage.Meta
}

// New returns the deleter of a broker that is starting. A single broker gets no replication messages, and its
// only copy of the catalog may have been repaired, so it keeps any unknown segment that it finds on its disk.
func New(cfg Config) *Deleter {
	d := &Deleter{cfg: cfg}
	if cfg.SingleNode {
		_, d.checked = cfg.Store.CreatedSince(0)
	}
	return d
}

// Run deletes retired and orphaned segments until ctx is done or the store stops.
func (d *Deleter) Run(ctx context.Context) {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	ready := make(chan struct{})
	close(ready)
	for {
		retired := d.cfg.Retired
		if d.deleteRetired(ctx) {
			retired = ready // there may be more
		}
		select {
		case <-ctx.Done():
			return
		case <-d.cfg.Store.Done():
			return
		case <-retired:
		case <-ticker.C:
			if err := d.deleteOrphans(ctx); err != nil {
				d.cfg.Log.Debug("postponed the search for orphaned segments", "err", err)
			}
		}
	}
}

// deleteRetired deletes one batch of retired segments for each vnode, and confirms that in the catalog. It reports
// whether it deleted any.
func (d *Deleter) deleteRetired(ctx context.Context) (deleted bool) {
	for _, v := range d.cfg.Catalog.Vnodes() {
		var list []catalog.Retired
		if d.cfg.Catalog.View(func(s *catalog.Catalog) { list = s.State(v.Number).RetiredOn(d.cfg.Store.Identity()) }); len(list) == 0 {
			continue
		}
		list = list[:min(len(list), catalog.MaxConfirm)]
		ids := make([]ident.SegmentID, len(list))
		for i := range list {
			ids[i] = list[i].Segment
		}
		err := d.delete(ids)
		if err == nil {
			_, err = d.cfg.Catalog.Propose(ctx, catalog.ConfirmRetired{Retired: list})
		}
		if err != nil {
			d.cfg.Log.Warn("failed to delete segments", "segments", len(list), "err", err)
		}
		deleted = deleted || err == nil
	}
	return deleted
}

// deleteOrphans deletes the new segments that the catalog has already dropped. A segment enters the catalog before any
// store creates it, so the catalog must be synced after the segments are listed, and not before.
func (d *Deleter) deleteOrphans(ctx context.Context) error {
	created, mark := d.cfg.Store.CreatedSince(d.checked)
	candidates := slices.DeleteFunc(append(created, d.unassigned...), func(m storage.Meta) bool { return m.Range == 0 })
	if len(candidates) > 0 {
		if err := d.cfg.Catalog.Barrier(ctx); err != nil {
			return err
		}
	}
	byUse := map[catalog.ReplicaUse][]storage.Meta{}
	for _, m := range candidates {
		d.cfg.Catalog.View(func(c *catalog.Catalog) {
			use := c.UseOf(d.cfg.Store.Identity(), m.Range, m.ID)
			byUse[use] = append(byUse[use], m)
		})
	}
	if unknown := len(byUse[catalog.SegmentUnknown]); unknown > 0 {
		// The catalog was recovered from an older copy, so a missing entry is no evidence of a deletion.
		d.cfg.Log.Warn("the data directory has segments that are newer than the catalog, and keeps them", "segments", unknown)
		clear(byUse)
	}
	var orphans []ident.SegmentID
	for _, m := range slices.Concat(byUse[catalog.SegmentDropped], byUse[catalog.RangeDropped]) {
		orphans = append(orphans, m.ID)
	}
	if len(orphans) > 0 {
		if err := d.delete(orphans); err != nil {
			return err
		}
		d.cfg.Log.Info("deleted orphaned segments", "segments", len(orphans))
	}
	for _, m := range byUse[catalog.RangeDropped] {
		d.cfg.Replicas.Drop(m.Range) // the delayed message has loaded the range again
	}
	d.checked, d.unassigned = mark, byUse[catalog.ReplicaUnassigned]
	return nil
}

func (d *Deleter) delete(ids []ident.SegmentID) error {
	for _, id := range ids {
		d.cfg.Replicas.Forget(id)
	}
	return d.cfg.Store.Delete(ids...)
}

// DropDeletedRanges drops the replicas and the stored promises of deleted ranges. A range enters the catalog before any store
// knows it, so the catalog must be synced after the ranges are listed, and not before.
func (d *Deleter) DropDeletedRanges(ctx context.Context) error {
	exists := func(id ident.RangeID) (ok bool) {
		d.cfg.Catalog.View(func(c *catalog.Catalog) { _, ok = c.TopicOf(id) })
		return ok
	}
	if unknown := slices.DeleteFunc(d.cfg.Replicas.KnownRanges(), exists); len(unknown) > 0 {
		if err := d.cfg.Catalog.Barrier(ctx); err != nil {
			return err
		}
		for _, id := range slices.DeleteFunc(unknown, exists) {
			d.cfg.Replicas.Drop(id)
		}
	}
	return d.cfg.Replicas.CompactPromises()
}
