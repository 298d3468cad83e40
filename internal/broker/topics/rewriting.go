package topics

import (
	"context"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/rewriteplan"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
)

// This file has what package rewrite needs from the leaders of a topic.

// OpenRecords returns the size of the local replica of a range's open segment, or 0 if that has no user records, and when it was first
// written, by the present cluster time.
func (t *Topic) OpenRecords(cr *catalog.Range) (bytes uint64, since ident.Timestamp) {
	if seg, ok := t.b.store.Segment(cr.Open.ID); ok {
		if info := seg.Info(); info.Users() > 0 {
			return info.BatchBytes(), t.ages.date(segmentEnd{cr.Open.ID, cr.Open.Base}, info.FirstTime)
		}
	}
	return 0, 0
}

// SealOpenSegment seals the open segment of one active range of a log, unless it is empty.
func (t *Topic) SealOpenSegment(ctx context.Context, cr *catalog.Range) error {
	ctx, cancel := context.WithTimeout(ctx, rpc.CallTimeout)
	defer cancel()
	_, err := t.ActiveRange(cr.KeyRange.First).compaction.request(ctx, &peerpb.CompactRequest{Begin: true})
	return err
}

// ProducerStateSurvives reports whether new leaders can recover their producers without the sealed segments of a range below an offset. It asks
// the leaders that may depend on them.
func (t *Topic) ProducerStateSurvives(info *catalog.Topic, cr *catalog.Range, end ident.Offset) bool {
	for _, keeper := range rewriteplan.SnapshotHolders(info, cr, end) {
		if !t.retention.leaderHasSnapshot(keeper) {
			return false
		}
	}
	return true
}
