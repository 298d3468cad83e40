package topics

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/storage"
	"github.com/quirelog/quire/status"
)

// copySpaceTicks is the number of maintenance intervals between two adjustments of the disk reserve.
const copySpaceTicks = 5

// diskGuard keeps the broker able to free space when its disks fill up.
type diskGuard struct{ b *Manager }

// run keeps the disk reserve large enough for compaction. While disks are full, it also wakes the idle ranges that may be able
// to free space.
func (g diskGuard) run() {
	b := g.b
	ticker := time.NewTicker(copySpaceTicks * b.cfg.MaintenanceInterval)
	defer ticker.Stop()
	for {
		b.store.ReserveCopySpace(g.isCompacted)
		if (b.store.KnownFull() || b.members.SomeFull()) && b.members.CaughtUp() {
			g.wakeFullRanges()
		}
		select {
		case <-b.ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// wakeFullRanges schedules maintenance for the ranges that this broker should lead and cannot append to. A cache or counter may
// have garbage that was not worth compacting before, and a log may exceed a retention limit that was just lowered.
func (g diskGuard) wakeFullRanges() {
	for _, t := range g.b.AllTopics() {
		info := t.Info()
		size, limit := t.bytes(info), info.Settings.RetentionBytes
		if !info.Type.Compacts() && limit == 0 {
			continue
		}
		for _, r := range t.ActiveRanges() {
			if !r.RemoteLeader().IsZero() || size+r.OpenBytes() < max(limit, leader.MinDeadBytesWhenFull) || !(rangeDisk{r}).full() {
				continue
			}
			part := r.lock() // any use of the lock ends a range's idle state
			r.leader.DispatchQueued()
			r.leader.RollIfLarge()
			part.FlushAndUnlock()
		}
	}
}

// isCompacted reports whether a segment belongs to a cache or counter.
func (g diskGuard) isCompacted(seg *storage.Info) (compacted bool) {
	g.b.control.View(func(c *catalog.Catalog) {
		t, ok := c.TopicOf(seg.Range)
		compacted = ok && t.Type.Compacts()
	})
	return compacted
}

// rangeDisk implements leader.Disk.
type rangeDisk struct{ r *Range }

// Check returns an error if the only replica, or else a majority of the replicas, has no space for an append. If only the
// leader's disk is full, the append is admitted, and its failure makes another replica take over.
func (d rangeDisk) Check(p batch.Priority, bytes int64) error {
	b := d.r.b
	localFull := b.store.KnownFull()
	if !localFull && !b.members.SomeFull() && p != batch.Compacting {
		return nil
	}
	need, open := b.store.ReserveFor(p, bytes), d.r.Catalog().Open
	local := b.cluster == nil || open != nil && len(open.Replicas) == 1 && open.Replicas[0] == b.owner.Store
	switch {
	case p == batch.Ordinary && local && localFull:
		return leader.ErrDiskFull
	case p == batch.Ordinary && !local:
		return b.members.CheckSpace(b.Nodes(), open)
	case p == batch.Compacting && need > b.store.Reserve():
		return status.New(status.DiskFull, "compaction needs %d bytes of disk space, but %d are left: delete more data, or free space on the disk",
			need, b.store.Reserve())
	case p > batch.Ordinary && local && localFull && need > b.store.Reserve():
		return errReserveUsedUp
	case p > batch.Ordinary && !local:
		return b.members.CheckReserve(b.Nodes(), open, need)
	}
	return nil
}

var errReserveUsedUp = status.New(status.DiskFull, "the disk is full and its reserve is used up: delete a topic, or free space on the disk")

func (d rangeDisk) full() bool { return d.Check(batch.Ordinary, 0) != nil }

// yieldIfFull hands the range to a replica that has disk space, if the local disk has none. A compaction needs space on the
// leader's disk, but otherwise only on a majority.
func (d rangeDisk) yieldIfFull() {
	b, open := d.r.b, d.r.Catalog().Open
	hasSpace := func(s ident.StoreID) bool {
		return !s.IsZero() && s != b.owner.Store && b.members.Alive(s) && !b.members.Full(s)
	}
	if b.cluster != nil && open != nil && b.store.KnownFull() && slices.ContainsFunc(open.Replicas, hasSpace) {
		d.r.abdicate()
	}
}

// Stalled reports whether the open segment has several replicas, of which too few have space.
func (d rangeDisk) Stalled() bool {
	return d.r.b.members.SomeFull() && d.r.b.members.Stalled(d.r.Catalog().Open)
}

// PutPriority lets the state of groups and queues use the reserve, because acknowledgements free space. The other internal
// topics hold dead letters, delayed records and access rules.
func (d rangeDisk) PutPriority() batch.Priority {
	switch name := d.r.t.name; {
	case !name.IsInternal():
		return batch.Ordinary
	case slices.Contains(d.r.b.cfg.StateTopics, name.Short()):
		return batch.Freeing
	}
	return batch.Incidental
}

// SegmentBytes returns the local store's limit.
func (d rangeDisk) SegmentBytes() uint64 {
	return d.r.b.store.SegmentBytes(d.r.t.Info().Type.Compacts())
}

// HasSpaceToCopy reports whether the disks of all the topic's ranges can take a copy of the given size.
func (t *Topic) HasSpaceToCopy(bytes uint64) bool {
	return !slices.ContainsFunc(t.ActiveRanges(), func(r *Range) bool { return rangeDisk{r}.Check(batch.Compacting, int64(bytes)) != nil })
}

// DiskFull reports whether full disks make a range of the topic reject ordinary appends.
func (t *Topic) DiskFull() bool {
	return slices.ContainsFunc(t.ActiveRanges(), func(r *Range) bool { return rangeDisk{r}.full() })
}
