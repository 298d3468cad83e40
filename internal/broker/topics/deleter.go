package topics

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
)

// sweepInterval is how often the deleter looks for orphans, and retries failed deletions.
const sweepInterval = 10 * time.Second

// deleter removes the local segments that the catalog no longer needs.
//
// A catalog command that drops a replica retires it, and the entry stays until the store confirms the deletion. But a
// delayed replication message can create the segment after that confirmation. The deleter therefore also compares each
// new segment with the catalog once. If it is assigned to this store then, a later command retires it in the usual way.
type deleter struct {
	b *Manager
	// checked marks the segments that have been compared with the catalog.
	checked storage.CreationMark
	// unassigned holds local segments that the catalog assigns only to other stores. They could be assigned to this
	// one at any moment and count as replicas, so they are kept until the catalog drops them.
	unassigned []storage.Meta
}

// newDeleter returns the deleter of a broker that is starting. A single broker gets no replication messages, and its
// only copy of the catalog may have been repaired, so it keeps any unknown segment that it finds on its disk.
func newDeleter(b *Manager) *deleter {
	d := &deleter{b: b}
	if b.cluster == nil {
		_, d.checked = b.store.CreatedSince(0)
	}
	return d
}

func (d *deleter) run() {
	ticker := time.NewTicker(sweepInterval)
	defer ticker.Stop()
	for {
		if d.deleteRetired() {
			d.b.wakeDeleter() // there may be more
		}
		select {
		case <-d.b.ctx.Done():
			return
		case <-d.b.store.Done():
			return
		case <-d.b.retired:
		case <-ticker.C:
			if err := d.deleteOrphans(); err != nil {
				d.b.log.Debug("postponed the search for orphaned segments", "err", err)
			}
		}
	}
}

// deleteRetired deletes one batch of retired segments for each vnode, and confirms that in the catalog. It reports
// whether it deleted any.
func (d *deleter) deleteRetired() (deleted bool) {
	b := d.b
	for _, v := range b.control.Vnodes() {
		var list []catalog.Retired
		if b.control.View(func(s *catalog.Catalog) { list = s.State(v.Number).RetiredOn(b.owner.Store) }); len(list) == 0 {
			continue
		}
		list = list[:min(len(list), catalog.MaxConfirm)]
		ids := make([]ident.SegmentID, len(list))
		for i := range list {
			ids[i] = list[i].Segment
		}
		err := d.delete(ids)
		if err == nil {
			_, err = b.control.Propose(b.ctx, catalog.ConfirmRetired{Retired: list})
		}
		if err != nil {
			b.log.Warn("failed to delete segments", "segments", len(list), "err", err)
		}
		deleted = deleted || err == nil
	}
	return deleted
}

// deleteOrphans deletes the new segments that the catalog has already dropped. A segment enters the catalog before any
// store creates it, so the catalog must be synced after the segments are listed, and not before.
func (d *deleter) deleteOrphans() error {
	b := d.b
	created, mark := b.store.CreatedSince(d.checked)
	candidates := slices.DeleteFunc(append(created, d.unassigned...), func(m storage.Meta) bool { return m.Range == 0 })
	if len(candidates) > 0 {
		if err := b.control.Barrier(b.ctx); err != nil {
			return err
		}
	}
	byUse := map[catalog.ReplicaUse][]storage.Meta{}
	for _, m := range candidates {
		b.control.View(func(c *catalog.Catalog) {
			use := c.UseOf(b.owner.Store, m.Range, m.ID)
			byUse[use] = append(byUse[use], m)
		})
	}
	if unknown := len(byUse[catalog.SegmentUnknown]); unknown > 0 {
		// The catalog was recovered from an older copy, so a missing entry is no evidence of a deletion.
		b.log.Warn("the data directory has segments that are newer than the catalog, and keeps them", "segments", unknown)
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
		b.log.Info("deleted orphaned segments", "segments", len(orphans))
	}
	for _, m := range byUse[catalog.RangeDropped] {
		b.replicas.Drop(m.Range) // the delayed message has loaded the range again
	}
	d.checked, d.unassigned = mark, byUse[catalog.ReplicaUnassigned]
	return nil
}

func (d *deleter) delete(ids []ident.SegmentID) error {
	for _, id := range ids {
		d.b.replicas.Forget(id)
	}
	return d.b.store.Delete(ids...)
}

// wakeDeleter notifies the deleter that the catalog has retired more segments. It does not block.
func (b *Manager) wakeDeleter() {
	select {
	case b.retired <- struct{}{}:
	default:
	}
}
