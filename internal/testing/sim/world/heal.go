package world

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// HasComplete reports whether the disk has an undamaged replica of g that matches its seal.
func (d *Disk) HasComplete(g *catalog.SealedSegment) bool {
	c := d.store.segments[g.ID]
	return c != nil && !c.Damaged && c.Tail.End == g.End && c.Tail.Chain == g.Digest
}

// CopyFrom queues a repair that copies sealed segment g from another disk. The repair is skipped if, when it
// runs, the source is incomplete, d is full or already has the segment, or the wanted callback returns false.
func (d *Disk) CopyFrom(from *Disk, rng ident.RangeID, g *catalog.SealedSegment, wanted func() bool) {
	d.Submit(func() quorum.WriteOutcome {
		if d.Full || !wanted() || d.HasComplete(g) || !from.HasComplete(g) {
			return quorum.DiskFull
		}
		c := *from.store.segments[g.ID]
		c.Batches, c.Range, c.sealed = slices.Clone(c.Batches), rng, true
		if old := d.store.segments[g.ID]; old != nil {
			d.store.close(old)
		}
		delete(d.unsyncedFrom, g.ID)
		d.store.segments[g.ID] = &c
		d.m.World.Counts.Healed++
		return quorum.Durable
	}, func(quorum.WriteOutcome) {})
}
