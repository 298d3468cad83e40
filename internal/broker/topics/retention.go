package topics

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
)

// retention deletes the oldest segments of one topic, when they exceed the retention settings or lie below a trim. It keeps
// those that readers hold, and those that have the only snapshot of the producer state. It is safe for concurrent use.
type retention struct {
	t *Topic
	// deleting is set while a goroutine deletes segments.
	deleting atomic.Bool
	// lastWarning belongs to that goroutine.
	lastWarning time.Time
	// guard, if set, is called before segments are deleted.
	guard atomic.Pointer[RetentionGuard]
	// evictions is the last measurement of a cache's eviction tombstones, or nil.
	evictions atomic.Pointer[evictionSize]
}

// deadline returns when retention has to be checked again for a topic that has no expired segment.
func (rt *retention) deadline(state *topicState, now ident.Timestamp) ident.Timestamp {
	next, s := never, &state.Info.Settings
	for _, cr := range state.Info.Ranges {
		if len(cr.Segments) == 0 {
			continue
		}
		if s.RetentionAge > 0 {
			next = min(next, expiry(rt.t.ages.written(&cr.Segments[0]), s.RetentionAge))
		}
		if s.RetentionBytes > 0 && rt.t.b.cluster != nil && len(state.activeRanges) > 1 {
			// Poll the size, because this broker can learn that a range with a remote leader has grown without locking
			// that range, and so without triggering maintenance.
			next = min(next, expiry(now, minScanTicks*rt.t.b.cfg.MaintenanceInterval))
		}
	}
	return next
}

// expiry returns the first time at which something written at the given time is older than age.
func expiry(written ident.Timestamp, age time.Duration) ident.Timestamp {
	return written + ident.Timestamp(age.Microseconds()) + 1
}

// expired returns the segments that exceed the retention settings.
func (rt *retention) expired(info *catalog.Topic, now ident.Timestamp, clockOK bool) []planner.Expiry {
	t := rt.t
	return planner.Expired(info, rt.limits(info), t.rangeBytes, func(from []catalog.SealedSegment) bool {
		s := &info.Settings
		return clockOK && (now.Sub(t.ages.written(&from[0])) > s.RetentionAge ||
			timeofday.IsAhead(from[0].LastTime, now) && planner.Outlived(from, s.RetentionAge, s.RollAge(from[0].Bytes)))
	})
}

// deleteExpired starts a goroutine that removes the segments that exceed the retention settings, unless one is already
// running. It reports whether there are any such segments.
func (rt *retention) deleteExpired(info *catalog.Topic, now ident.Timestamp, clockOK bool) bool {
	t := rt.t
	gone := rt.expired(info, now, clockOK)
	if len(gone) == 0 || !rt.deleting.CompareAndSwap(false, true) {
		return len(gone) > 0
	}
	started := t.b.Spawn(func() {
		defer rt.deleting.Store(false)
		evicts := t.retentionEvicts(info)
		if evicts && info.Settings.RetentionBytes > 0 {
			if err := rt.measureEvictions(info); err != nil && !t.DiskFull() {
				rt.warnPostponed(err)
				return
			}
			gone = rt.expired(info, now, clockOK)
		}
		rt.delete(info, gone, evicts)
	})
	if !started {
		rt.deleting.Store(false)
	}
	return true
}

// delete removes expired segments, as far as readers and the guard allow. If evicts is set, it deletes their keys first.
func (rt *retention) delete(info *catalog.Topic, gone []planner.Expiry, evicts bool) {
	t := rt.t
	if hold := info.Settings.RetentionHoldBytes; hold > 0 {
		var err error
		if gone, err = rt.applyHolds(info, gone, planner.Expired(info, catalog.Settings{RetentionBytes: hold}, t.rangeBytes, nil)); err != nil {
			t.b.log.Warn("retention postponed: failed to read the positions of groups and queues", "topic", info.Name.Short(), "err", err)
			return
		}
	}
	if guard := rt.guard.Load(); guard != nil && !(*guard)(t, info, gone) {
		return
	}
	for _, expired := range gone {
		if evicts {
			if err := rt.evictKeys(info, expired); err != nil {
				rt.warnPostponed(err)
				return
			}
		}
		if cr, ok := info.Range(expired.Range); !ok || expired.Through == cr.Segments[len(cr.Segments)-1].ID && !rt.producerStateSurvivesTrim(info, cr) {
			return // retry on a later tick
		}
		cmd := catalog.Trim{Topic: info.ID, TopicVersion: info.Version, Range: expired.Range, Through: expired.Through}
		res, err := t.b.Propose(t.b.ctx, cmd)
		t.Refresh()
		switch {
		case err == nil:
			t.b.log.Debug("retention", "topic", info.Name.Short(), "segments", len(res.Retired))
		case errors.Is(err, catalog.ErrConflict):
			return
		default:
			t.b.log.Warn("retention failed to trim topic", "topic", info.Name.Short(), "err", err)
			return
		}
	}
}

// warnPostponed logs, at most once a minute, that the leaders could not evict the keys of expired segments.
func (rt *retention) warnPostponed(err error) {
	t := rt.t
	expected := errors.Is(err, leader.ErrInterrupted) || errors.Is(err, leader.ErrMoved) || t.Gone() || t.b.ctx.Err() != nil
	if !expected && time.Since(rt.lastWarning) > time.Minute {
		rt.lastWarning = time.Now()
		t.b.log.Warn("retention postponed: failed to evict the keys of expired segments", "topic", t.Name(), "err", err)
	}
}

// producerStateSurvivesTrim reports whether the range's producer deduplication state has a snapshot in a
// segment after its sealed ones. Until it does, the range's last sealed segment may hold the only copy and must
// not be trimmed.
func (rt *retention) producerStateSurvivesTrim(info *catalog.Topic, cr *catalog.Range) bool {
	for _, keeper := range rt.t.state.Load().activeRanges[0].leader.SnapshotHolders(info, cr) {
		if !rt.leaderHasSnapshot(keeper) {
			return false
		}
	}
	return true
}

// leaderHasSnapshot asks the leader of an active range whether its open segment contains a snapshot of the
// producer state. It returns false on any error.
func (rt *retention) leaderHasSnapshot(cr *catalog.Range) (has bool) {
	r := rt.t.state.Load().activeRange(cr.KeyRange.First)
	if r.id != cr.ID {
		return false
	}
	ctx, cancel := context.WithTimeout(rt.t.b.ctx, rpc.CallTimeout)
	defer cancel()
	err := rpc.HighWatermark.OnLeader(ctx, rt.t.b.rpc, rpc.LeaderCall[*peerpb.ReachRequest, *peerpb.ReachResponse]{
		Range: r,
		Local: func(ctx context.Context) (bool, error) {
			part, err := r.lockServing(ctx)
			if err == nil {
				part.FlushAndUnlock()
				has = r.hasSnapshot()
			}
			return true, err
		},
		Request: func() *peerpb.ReachRequest { return r.highWatermark.request(r.view.spans()) },
		Response: func(_ context.Context, res *peerpb.ReachResponse) error {
			has = res.Carried
			return nil
		},
	})
	return err == nil && has
}

// trimSegments removes the sealed segments of cr that end at or before the given offset, and reports whether it
// removed any.
func (rt *retention) trimSegments(ctx context.Context, info *catalog.Topic, cr *catalog.Range, to ident.Offset) (bool, error) {
	n := cr.SegmentsBefore(to)
	if n == 0 || n == len(cr.Segments) && !rt.producerStateSurvivesTrim(info, cr) {
		return false, nil // nothing can be trimmed yet, but a later attempt may succeed
	}
	res, err := rt.t.b.Propose(ctx, catalog.Trim{Topic: info.ID, TopicVersion: info.Version, Range: cr.ID, Through: cr.Segments[n-1].ID})
	rt.t.Refresh()
	switch {
	case errors.Is(err, catalog.ErrConflict):
		return false, nil
	case err != nil:
		return false, err
	case !res.Repeated:
		for i := range cr.Segments[:n] {
			rt.t.b.metrics.ReclaimedBytes.Add(float64(cr.Segments[i].Bytes))
		}
	}
	return true, nil
}

// RetentionUse returns how close retention is to deleting an unfinished record with the given append time.
func (t *Topic) RetentionUse(appended, now ident.Timestamp) planner.RetentionUse {
	return planner.RetentionUseAt(t.Info(), appended, now, t.rangeBytes)
}
