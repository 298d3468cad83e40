// Package savedcommits saves the commit offsets of a store's open segments to disk.
//
// Replication keeps commit offsets in memory only: after a restart, the leader sends them again. A node that restarts
// without a majority has no leader, and could serve nothing of its open segments. So the offsets are also saved now and
// then. A saved offset never becomes wrong, only old.
package savedcommits

import (
	"context"
	"log/slog"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/storage"
)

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

// Members is the node's view of the cluster, as membership.Members implements it.
type Members interface {
	CutOff() bool
	Generation() uint64
}

// Replicas reports up to which offset a local replica is known to be committed, as replica.Host does.
type Replicas interface {
	Readable(ident.RangeID, ident.SegmentID) (ident.Offset, bool)
}

// Saver saves the commit offsets of one store in a cluster.
type Saver struct {
	Store    *storage.Store
	Members  Members
	Replicas Replicas
	// Rounds returns the number of the store's group commits so far.
	Rounds func() uint64
	Log    *slog.Logger
}

// Run saves the commit offsets periodically, and once more when ctx is done.
func (s *Saver) Run(ctx context.Context) {
	ticker := time.NewTicker(cutOffSaveInterval)
	defer ticker.Stop()
	type activity struct{ rounds, generation uint64 }
	var before activity
	last, failing, quiet := time.Now(), false, 0
	for stopping := false; !stopping; {
		select {
		case <-s.Store.Done():
			return
		case <-ctx.Done():
			stopping = true
		case <-ticker.C:
			if !s.Members.CutOff() && time.Since(last) < saveCommitsInterval {
				continue
			}
		}
		if s.Store.Err() != nil {
			continue
		}
		if now := (activity{s.Rounds(), s.Members.Generation()}); now != before || failing || stopping {
			before, quiet = now, 0
		} else if quiet++; quiet > quietSaves {
			last = time.Now()
			continue
		}
		err := s.Store.SaveCommits(s.commits())
		if err != nil && !failing {
			s.Log.Warn("cannot save commit offsets; after a restart without a majority, this node would serve fewer records", "err", err)
		}
		last, failing = time.Now(), err != nil
	}
}

// commits returns the best known commit offset of each open segment in the store that has committed records.
func (s *Saver) commits() storage.Commits {
	saved, now := s.Store.SavedCommits(), storage.Commits{}
	for _, info := range s.Store.Segments() {
		if info.Sealed {
			continue
		}
		end, _ := s.Replicas.Readable(info.Range, info.ID)
		if end = max(end, saved[info.ID]); end > info.Base {
			now[info.ID] = end
		}
	}
	return now
}

// Of returns the saved commit offset of a segment, limited to the records that the store has.
func Of(store *storage.Store, id ident.SegmentID) ident.Offset {
	seg, ok := store.Segment(id)
	if !ok {
		return 0
	}
	info := seg.Info()
	return min(store.SavedCommits()[id], info.Tail.Base)
}
