package archive

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/status"
)

// A cluster that was started from old disks, or that has accepted the loss of a node, lacks data that its earlier backups
// hold. It must not add to those backups: it reuses segment IDs for other records, and pruning would delete the only copy.

// checkNothingLost fails if the catalog lacks a topic or segment of the last backup that no deletion explains. It notes the
// ends of the segments for checkNotShortened.
func (c *backupJob) checkNothingLost(last, now *catalog.State) error {
	c.backedUp = map[ident.SegmentID]ident.Offset{}
	if t := findRolledBack(last, now, c.backedUp); t != nil {
		return c.rolledBackError(t)
	}
	return nil
}

// findRolledBack returns a topic that has lost a range or segment between two catalogs, or nil. It adds to ends the segments of
// the older catalog that must never become shorter.
func findRolledBack(last, now *catalog.State, ends map[ident.SegmentID]ident.Offset) *catalog.Topic {
	for old := range last.After(catalog.Name{}) {
		for _, r := range old.Ranges {
			t, exists := now.TopicOf(r.ID)
			switch {
			case !now.IssuedRange(r.ID), exists && t.ID != old.ID:
				return old
			case !exists || mayLoseTail(old) || mayLoseTail(t):
				continue
			}
			current, _ := t.Range(r.ID)
			for _, g := range r.Segments {
				if g.End <= max(g.Base, current.Start) {
					continue
				}
				ends[g.ID] = g.End
				if !continues(current, &g) {
					return t
				}
			}
		}
	}
	return nil
}

// continues reports whether a range has a segment of an earlier backup, or a later replacement of it.
func continues(r *catalog.Range, g *catalog.SealedSegment) bool {
	i := r.SegmentsBefore(g.End - 1)
	if i == len(r.Segments) {
		return r.Open != nil && r.Open.ID == g.ID
	}
	now := &r.Segments[i]
	replaces := now.Replacement != nil && now.ID > g.ID && now.Epoch == g.Epoch && now.Base <= g.Base
	return now.ID == g.ID || replaces && (now.End > g.End || now.NextChain() == g.NextChain())
}

// checkNotShortened fails if an open segment ends before its copy in the last backup.
func (c *backupJob) checkNotShortened(t *catalog.Topic, open ident.SegmentID, end ident.Offset) error {
	if end < c.backedUp[open] {
		return c.rolledBackError(t)
	}
	return nil
}

// mayLoseTail reports whether a topic's settings allow a power failure to remove records that a backup has read.
func mayLoseTail(t *catalog.Topic) bool { return t.Settings.Fsync != catalog.FsyncAlways }

func (c *backupJob) rolledBackError(t *catalog.Topic) error {
	return status.New(status.InvalidArgument,
		"%s has backups with data of topic %s that the cluster has lost, because it was rolled back or has accepted the loss of a node: "+
			"keep those backups, and choose another directory or prefix for new ones", c.Repository, t.Name.Short())
}
