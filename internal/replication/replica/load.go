package replica

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/storage"
)

// load creates the Driver of a range from the store's state. For an unsealed segment the store knows only the
// start and end. The writer and the replica set come from the catalog, or from the first message about the
// segment.
func (h *Host) load(id ident.RangeID, unsealed []storage.Info) *Driver {
	r := &Driver{h: h, id: id}
	r.disk.r = r
	d := quorum.Disk{Promise: h.promises.epochOf(id)}
	view, _, known := h.cfg.Catalog.View(id)
	if known {
		unsealed = h.withOpen(view.Range, unsealed)
	}
	for i := range unsealed {
		info := &unsealed[i]
		if _, there := h.cfg.Store.Segment(info.ID); !there {
			continue // the segment was deleted after startup
		}
		if known && isNewerReplacement(view.Range, info) {
			continue
		}
		c := quorum.StoredReplica{Segment: segmentOf(info), Tail: tailOf(info)}
		if known && view.Range.Open != nil && view.Range.Open.ID == info.ID {
			c.Segment.Replicas, c.Segment.Writer = view.Range.Open.Replicas, view.Range.Owner
		}
		// The segment has lost records to corruption. If this is its only replica, they remain as a gap in the
		// log. Otherwise mark the replica damaged, so that a new leader does not recover from it.
		c.Damaged = info.Lost > 0 && len(c.Segment.Replicas) > 1
		d.Replicas = append(d.Replicas, c)
		r.disk.created = max(r.disk.created, info.Epoch)
	}
	d.Promise = max(d.Promise, r.disk.created)
	if known {
		d.Closed = h.closed(view.Range, unsealed)
	}
	var err error
	cfg := quorum.Config{Range: id, Self: h.cfg.Self, Leases: h.leases, MaxUncommittedBytes: h.cfg.BacklogBytes}
	if r.core, err = quorum.New(h.now(), cfg, d); err != nil {
		panic(err) // unreachable: the range, store and process IDs are all set
	}
	if known {
		r.observe(view.Range)
	}
	return r
}

// isNewerReplacement reports whether a local segment was written to replace sealed ones after the open segment was begun. The state machine
// must not learn of it, because it takes all segments below a closed one for closed too.
func isNewerReplacement(cr *catalog.Range, info *storage.Info) bool {
	return cr.Open != nil && info.ID > cr.Open.ID && info.Base < cr.Open.Base
}

// withOpen returns the list of locally unsealed segments, plus the segment that the catalog considers open if
// this store has already sealed it. That mismatch can result from a repair of the data directory, or from a
// release without replication, which sealed segments locally before updating the catalog.
func (h *Host) withOpen(cr *catalog.Range, unsealed []storage.Info) []storage.Info {
	if cr.Open == nil || slices.ContainsFunc(unsealed, func(u storage.Info) bool { return u.ID == cr.Open.ID }) {
		return unsealed
	}
	if seg, there := h.cfg.Store.Segment(cr.Open.ID); there {
		return append(unsealed, seg.Info())
	}
	return unsealed
}

// closed returns the IDs of the range's recent segments that are sealed in the store.
func (h *Host) closed(cr *catalog.Range, unsealed []storage.Info) []ident.SegmentID {
	var ids []ident.SegmentID
	for i := max(0, len(cr.Segments)-maxRecentSegments); i < len(cr.Segments); i++ {
		g := &cr.Segments[i]
		open := slices.ContainsFunc(unsealed, func(u storage.Info) bool { return u.ID == g.ID })
		if _, there := h.cfg.Store.Segment(g.ID); there && !open && g.Replacement == nil {
			ids = append(ids, g.ID)
		}
	}
	return ids
}

// observe updates the replication state machine from a catalog entry. It passes on the log's start offset, and
// the final end offsets of segments that the catalog has sealed but that are still open locally.
func (r *Driver) observe(cr *catalog.Range) {
	r.core.Trimmed(cr.Start)
	for i := range cr.Segments {
		g := &cr.Segments[i]
		if _, open := r.core.Readable(g.ID); open {
			r.core.Observe(r.h.now(), g.ID, g.Seal)
		}
	}
}

// maxRecentSegments is how many of a range's newest sealed segments in the catalog are compared with their
// local replicas. It is no lower than the number of unsealed replicas that a range can have.
const maxRecentSegments = 64

// OnCatalogChange passes a range's new catalog entry to its Driver, if there is one, so that it can seal its
// local replicas. The leader also announces sealed segments, but later and only the last few, so a range that
// rolls quickly would otherwise accumulate unsealed replicas.
func (h *Host) OnCatalogChange(cr *catalog.Range) {
	r := h.awaitLoaded(cr.ID)
	if r == nil {
		return
	}
	last := *cr
	last.Segments = cr.Segments[max(0, len(cr.Segments)-maxRecentSegments):]
	r.Lock()
	defer r.FlushAndUnlock()
	r.observe(&last)
}

// Forget detaches a local segment from its range. Call it before deleting the segment because of a committed
// command.
func (h *Host) Forget(id ident.SegmentID) {
	seg, there := h.cfg.Store.Segment(id)
	if !there {
		return
	}
	info := seg.Info()
	if view, _, known := h.cfg.Catalog.View(info.Range); known && isNewerReplacement(view.Range, &info) {
		return
	}
	if r := h.awaitLoaded(info.Range); r != nil {
		r.Lock()
		defer r.FlushAndUnlock()
		r.core.Forget(id)
	}
}

func segmentOf(info *storage.Info) quorum.Segment {
	return quorum.Segment{
		OpenSegment: catalog.OpenSegment{
			ID: info.ID, Epoch: info.Epoch, Base: info.Base, UserBefore: info.UserBefore, Chain: info.Chain,
		},
		NotBefore: info.NotBefore,
	}
}

func tailOf(info *storage.Info) quorum.Tail {
	return quorum.Tail{
		End: info.End(), Users: info.Users(), Bytes: info.BatchBytes(),
		Chain: info.Tail.Chain, LastTime: info.Tail.LastTime,
	}
}

// meta returns the metadata with which to create a local replica of g.
func (r *Driver) meta(g *quorum.Segment) storage.Meta {
	_, durability, _ := r.h.cfg.Catalog.View(r.id)
	return storage.Meta{
		ID: g.ID, Range: r.id, Epoch: g.Epoch, Base: g.Base, UserBefore: g.UserBefore, Chain: g.Chain,
		NotBefore: g.NotBefore, Durability: durability,
	}
}

// load reads batches from disk for the replication state machine. It is called without the lock.
func (r *Driver) load(l quorum.Load) {
	var list [][]byte
	if seg, ok := r.h.cfg.Store.Segment(l.Segment); ok {
		b, err := seg.Read(l.From, storage.Limit{Bytes: l.MaxBytes, Records: 1 << 30})
		if err != nil {
			r.h.cfg.Log.Warn("failed to read segment for another replica", "range", r.id, "segment", l.Segment, "err", err)
		}
		list = b.List // the buffer is not returned to its pool, because messages keep referring to it
	}
	r.Lock()
	defer r.FlushAndUnlock()
	r.core.Loaded(r.h.now(), l.ID, list)
}
