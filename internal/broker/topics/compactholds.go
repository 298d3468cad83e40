package topics

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file keeps compaction from taking records that groups and queues still need.

// rescueTimeout is how long a trim is postponed while the queues' open jobs cannot be copied. It is bounded because the
// cause may be a full disk, which only the trim can cure.
const rescueTimeout = 30 * time.Second

// RescueFunc copies the records of a range, before the given location, that the queues of a topic have read but not
// finished, so that the queues can still deliver them after a trim.
type RescueFunc func(ctx context.Context, topic ident.TopicID, before keyindex.Place) error

// CompactionHolds returns the offsets from which retention-hold-bytes keeps the log for groups and queues.
func (t *Topic) CompactionHolds(ctx context.Context) (leader.Holds, error) {
	if t.Info().Settings.RetentionHoldBytes == 0 {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	behind, open, err := t.b.cfg.RetentionHolds(ctx, t.id)
	if err != nil {
		return nil, fmt.Errorf("read the positions of groups and queues: %w", err)
	}
	t.Refresh()
	info := t.Info()
	return holdsOf(info, t.rangeBytes, behind, open), nil
}

// holdsOf computes the holds of a topic from the sizes of its ranges, and its readers' cursors and open jobs.
func holdsOf(info *catalog.Topic, size func(*catalog.Range) uint64, behind []cursors.Cursor, open []keyindex.Place) leader.Holds {
	holds := leader.Holds{}
	hold := func(id ident.RangeID, from ident.Offset) {
		if first, ok := holds[id]; !ok || from < first {
			holds[id] = from
		}
	}
	for _, c := range behind {
		for _, e := range c.Entries {
			for _, cr := range info.Ranges {
				if _, overlaps := e.KeyRange.Intersect(cr.KeyRange); overlaps && !e.Unassigned() && e.Place.Range <= cr.ID {
					hold(cr.ID, firstNeeded(cr, e.Place, len(c.Gaps) > 0))
				}
			}
		}
	}
	for _, p := range open {
		hold(p.Range, p.Offset)
	}
	for _, over := range planner.Expired(info, catalog.Settings{RetentionBytes: info.Settings.RetentionHoldBytes}, size, nil) {
		if from, held := holds[over.Range]; held {
			cr, _ := info.Range(over.Range)
			holds[cr.ID] = max(from, cr.Segment(over.Through).End)
		}
	}
	return holds
}

// firstNeeded returns the first offset of a range that a reader at the given location needs. A reader commits its cursor
// only after changes, so it does not hold segments that have nothing but copies, unless it is looking for those.
func firstNeeded(cr *catalog.Range, at cursors.Place, wantsCopies bool) ident.Offset {
	if at.Range != cr.ID || at.Offset < cr.Start {
		return cr.Start
	}
	from := at.Offset
	if n := len(cr.Segments); n > 0 && !wantsCopies {
		unread := slices.IndexFunc(cr.Segments, func(g catalog.SealedSegment) bool { return g.UserBefore+g.Users > at.Users() })
		if unread < 0 {
			unread = n
		}
		if unread > 0 {
			from = max(from, cr.Segments[unread-1].End)
		}
	}
	return from
}

// rescueOpenJobs lets the topic's queues save their open jobs before the given location, and reports whether the trim
// may proceed. Only the range's compaction job calls it.
func (c *rangeCompaction) rescueOpenJobs(ctx context.Context, before keyindex.Place) bool {
	r := c.r
	rescue := r.b.cfg.Rescue
	if rescue == nil || r.t.name.IsInternal() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	began, failing := time.Now(), &c.rescueFailingSince
	err := rescue(ctx, r.t.id, before)
	if err == nil {
		*failing = time.Time{}
		return true
	}
	if failing.IsZero() || began.Sub(c.lastRescue) > 10*rescueTimeout {
		*failing = began
	}
	c.lastRescue = time.Now()
	if time.Since(*failing) < rescueTimeout {
		return false
	}
	r.b.log.Warn("compaction proceeds without copying the open jobs of queues", "topic", r.t.name, "range", r.id, "err", err)
	return true
}
