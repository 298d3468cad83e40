package topics

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// This file supports components that keep their state in a log with a key index and compact it themselves, by
// appending the live state again and trimming the older segments.

// RetentionGuard is called before retention deletes the listed segments of a topic, whose catalog entry is info. It
// may append records. If it returns false, the deletion is postponed.
type RetentionGuard func(t *Topic, info *catalog.Topic, gone []planner.Expiry) bool

// SetRetentionGuard sets the callback that this broker runs before retention deletes segments of the topic. The
// callback can postpone the deletion.
func (t *Topic) SetRetentionGuard(g *RetentionGuard) { t.retention.guard.Store(g) }

// SealSegments seals the open segments that are not empty, and returns a catalog entry that shows them as sealed.
func (t *Topic) SealSegments(ctx context.Context) (*catalog.Topic, error) {
	ctx, cancel := context.WithTimeout(ctx, leader.AppendTimeout)
	defer cancel()
	for _, r := range t.ActiveRanges() {
		if _, err := r.compaction.request(ctx, &peerpb.CompactRequest{Begin: true}); err != nil {
			return nil, err
		}
	}
	if t.b.cluster != nil {
		if err := t.barrier(ctx); err != nil {
			return nil, err
		}
	}
	t.Refresh()
	return t.Info(), nil
}

// TrimSealed deletes the segments that were already sealed in the given, earlier catalog entry of the topic,
// and reports whether all of them are gone. It keeps those that groups or queues still need, as long as the
// topic is within retention-hold-bytes or that setting is 0. A range is trimmed only after its parents, so the
// remaining records of each key are always its newest. Unless before is zero, it also keeps the segments that have a
// record with that version or a later one.
func (t *Topic) TrimSealed(ctx context.Context, cut *catalog.Topic, before keyindex.Version) (complete bool, err error) {
	free, complete, err := t.retention.freeSealed(cut, before)
	if err != nil {
		return false, err
	}
	for _, x := range free {
		trimmed, err := t.retention.trimAfterParents(ctx, x)
		if err != nil {
			return false, err
		}
		complete = complete && trimmed
	}
	for _, r := range t.ActiveRanges() {
		if len(free) > 0 && r.IsLedLocally() {
			r.ForgetTrimmed()
		}
	}
	return complete, nil
}

// ReadersHold reports whether TrimSealed would keep some segments for groups or queues.
func (t *Topic) ReadersHold(cut *catalog.Topic) (bool, error) {
	_, all, err := t.retention.freeSealed(cut, keyindex.Version{})
	return !all, err
}

// freeSealed returns the segments that TrimSealed may delete, and reports whether groups and queues need no others.
func (rt *retention) freeSealed(cut *catalog.Topic, before keyindex.Version) (free []planner.Expiry, all bool, err error) {
	rt.t.Refresh()
	info := rt.t.Info()
	var gone, over []planner.Expiry
	for _, cr := range info.Ranges {
		if then, ok := cut.Range(cr.ID); ok {
			n := cr.SegmentsBefore(then.End())
			for ; n > 0 && before != (keyindex.Version{}); n-- {
				if last := &cr.Segments[n-1]; before.Compare(keyindex.Version{Epoch: last.Epoch, Offset: last.End}) >= 0 {
					break
				}
			}
			if n > 0 {
				gone = append(gone, planner.Expiry{Range: cr.ID, Through: cr.Segments[n-1].ID})
			}
		}
	}
	if hold := info.Settings.RetentionHoldBytes; hold > 0 {
		over = planner.Expired(info, catalog.Settings{RetentionBytes: hold}, rt.t.rangeBytes, nil)
	}
	free, err = rt.applyHolds(info, gone, over)
	return free, slices.Equal(free, gone), err
}

func (rt *retention) trimAfterParents(ctx context.Context, x planner.Expiry) (bool, error) {
	info := rt.t.Info()
	cr, ok := info.Range(x.Range)
	if !ok || len(cr.Segments) == 0 {
		return true, nil
	}
	if slices.ContainsFunc(info.Lineage(cr), func(in *catalog.Range) bool { return in.ID != cr.ID && len(in.Segments) > 0 }) {
		return false, nil
	}
	var to ident.Offset
	for i := range cr.Segments {
		if cr.Segments[i].ID <= x.Through {
			to = cr.Segments[i].End
		}
	}
	return rt.trimSegments(ctx, info, cr, to)
}
