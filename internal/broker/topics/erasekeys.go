package topics

import (
	"context"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/broker/logreader"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/durablestream"
	"github.com/quirelog/quire/status"
)

// CheckCanEraseKeys returns wrong_topic_type unless the topic is a log whose records belong to its users.
func (t *Topic) CheckCanEraseKeys() error {
	switch info := t.Info(); {
	case info.Name.IsInternal():
		return status.New(status.WrongTopicType, "cannot erase keys of internal topic %q", t.Name())
	case info.Type != catalog.Log:
		return status.New(status.WrongTopicType, "cannot erase keys of %v topic %q: delete them instead, and their bytes leave the disks "+
			"within a day, or at once with `quire cluster erase`", info.Type, t.Name())
	case info.HoldsRedisStreams() || t.retention.guard.Load() != nil:
		return status.New(status.WrongTopicType,
			"cannot erase keys of topic %q, which holds Redis streams: use XDEL or DEL, and then `quire cluster erase`", t.Name())
	case info.Name.Topic == durablestream.Topic && info.Settings.KeyIndex:
		return status.New(status.WrongTopicType,
			"cannot erase keys of topic %q, which holds Durable Streams: delete the stream, and give the topic a retention", t.Name())
	}
	return nil
}

// SealKeys returns once the records of some keys that were acknowledged before the call are all in sealed segments. The end is fixed as a
// cursor, so it finishes under load, and through splits and failovers.
func (t *Topic) SealKeys(ctx context.Context, keys [][]byte) error {
	positions := make([]ident.Position, len(keys))
	for i, key := range keys {
		positions[i] = keyspace.PositionOf(key)
	}
	for end := (logreader.Start{Kind: logreader.StartHighWatermark}); ; {
		plan, err := t.log.PlanTrim(ctx, end)
		if err != nil {
			return err
		}
		end = logreader.Start{Kind: logreader.StartCursor, Cursor: plan.Before}
		info := t.Info()
		sealed, err := t.sealBelow(ctx, slices.DeleteFunc(plan.Floors, func(f catalog.RangeFloor) bool {
			cr, ok := info.Range(f.Range)
			if !ok || cr.Sealed() { // a segment without user records can still have the copies of a redrive
				return true
			}
			return !info.Partitioned() && !slices.ContainsFunc(positions, cr.KeyRange.Contains) // a Kafka producer can choose any partition
		}))
		if status.CodeOf(err) == status.Unavailable {
			return status.New(status.Unavailable, "the leaders of topic %q did not seal its open segments in time; nothing was erased", t.Name())
		}
		if sealed || err != nil {
			return err
		}
	}
}

// RefreshEverywhere makes the readers of all nodes see the topic's current catalog entry, also after a restart. It returns the names of the
// nodes that did not confirm that.
func (t *Topic) RefreshEverywhere(ctx context.Context) (unconfirmed []string, err error) {
	if err := t.b.control.SyncApplied(ctx); err != nil {
		return nil, err
	}
	t.onTopicChanged()
	return t.confirmTrim(ctx), nil
}
