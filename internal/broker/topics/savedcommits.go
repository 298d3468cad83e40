package topics

import (
	"time"

	"github.com/quirelog/quire/internal/base/feature"
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage"
)

// Replication keeps commit offsets in memory only: after a restart, the leader sends them again. A node
// that restarts without a majority has no leader, and could serve nothing of its open segments. So the
// offsets are also saved now and then. A saved offset never becomes wrong, only old.

const (
	// saveCommitsInterval is how often the commit offsets of open segments are saved to disk while this broker
	// is in contact with the cluster.
	saveCommitsInterval = 30 * time.Second
	// cutOffSaveInterval is how often the commit offsets of open segments are saved to disk while this broker
	// is partitioned from the cluster.
	cutOffSaveInterval = time.Second
	// quietSaves is the number of intervals without a write to the store or a membership change after which saving
	// pauses, because collecting the commit offsets visits every segment. One interval is not enough, because records
	// are committed shortly after they are written.
	quietSaves = 2
)

// saveCommits saves the commit offsets periodically, and once more when the broker stops.
func (b *Manager) saveCommits() {
	if b.cluster == nil {
		return
	}
	ticker := time.NewTicker(cutOffSaveInterval)
	defer ticker.Stop()
	type activity struct{ rounds, generation uint64 }
	var before activity
	last, failing, quiet := time.Now(), false, 0
	for stopping := false; !stopping; {
		select {
		case <-b.store.Done():
			return
		case <-b.ctx.Done():
			stopping = true
		case <-ticker.C:
			if !b.members.CutOff() && time.Since(last) < saveCommitsInterval {
				continue
			}
		}
		if !b.Level().Has(feature.SavedCommits) || b.store.Err() != nil {
			continue
		}
		if now := (activity{b.metrics.Rounds(), b.members.Generation()}); now != before || failing || stopping {
			before, quiet = now, 0
		} else if quiet++; quiet > quietSaves {
			last = time.Now()
			continue
		}
		err := b.store.SaveCommits(b.commits())
		if err != nil && !failing {
			b.log.Warn("cannot save commit offsets; after a restart without a majority, this node would serve fewer records", "err", err)
		}
		last, failing = time.Now(), err != nil
	}
}

// commits returns the best known commit offset of each open segment in the store that has committed records.
func (b *Manager) commits() storage.Commits {
	saved, now := b.store.SavedCommits(), storage.Commits{}
	for _, info := range b.store.Segments() {
		if info.Sealed {
			continue
		}
		end, _ := b.replicas.Readable(info.Range, info.ID)
		if end = max(end, saved[info.ID]); end > info.Base {
			now[info.ID] = end
		}
	}
	return now
}

// savedCommit returns the saved commit offset of a segment, limited to the records that the store has.
func (b *Manager) savedCommit(id ident.SegmentID) ident.Offset {
	seg, ok := b.store.Segment(id)
	if !ok {
		return 0
	}
	info := seg.Info()
	return min(b.store.SavedCommits()[id], info.Tail.Base)
}
