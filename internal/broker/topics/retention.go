package topics

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/broker/rpc"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/metadata/planner"
	"github.com/quirelog/quire/internal/network/peer/peerpb"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/replica"
)

// maintain runs the maintenance of the topic's ranges and applies retention. Only the leader of the first range trims
// the topic. If clockOK is false, because the time is not known yet, nothing is deleted by age. It returns when the topic
// needs maintenance again even if nothing changes: now while work is pending, a later time, or never.
func (t *Topic) maintain(now ident.Timestamp, clockOK bool) (next ident.Timestamp) {
	next = never
	if t.Gone() {
		return next
	}
	state := t.state.Load()
	s := state.Info.Settings
	for _, r := range state.activeRanges {
		if !r.isIdle(state.Info, now) &&
			(r.localReplica.Load() != nil || clockOK && now >= r.openSegmentExpiry(s) || r.isUnderReplicated(state.Info)) {
			r.maintain(state.Info, now, clockOK)
		}
		next = min(next, r.maintenanceDeadline(s))
		// Catch up the follower index after the range was marked idle, so that records that arrive meanwhile trigger
		// maintenance again.
		if t.b.cluster != nil && state.Info.ReadByKey() && !r.catchUpFollowerIndex() {
			next = now
		}
	}
	if s.RetentionAge > 0 {
		t.dateSegments(state.Info) // on every node, since any may become the leader
	}
	if !state.activeRanges[0].RemoteLeader().IsZero() {
		return next
	}
	if slices.ContainsFunc(state.Info.Ranges, hasSegmentBelowFloor) {
		t.deleteBelowFloors(state.Info)
		next = now
	}
	if s.RetentionBytes == 0 && s.RetentionAge == 0 {
		return next
	}
	if t.trim(state.Info, now, clockOK) {
		return now
	}
	return min(next, t.retentionDeadline(state, now))
}

// retentionDeadline returns when retention has to be checked again for a topic that has no expired segment.
func (t *Topic) retentionDeadline(state *topicState, now ident.Timestamp) ident.Timestamp {
	next, s := never, &state.Info.Settings
	for _, cr := range state.Info.Ranges {
		if len(cr.Segments) == 0 {
			continue
		}
		if s.RetentionAge > 0 {
			next = min(next, expiry(t.segmentWritten(&cr.Segments[0]), s.RetentionAge))
		}
		if s.RetentionBytes > 0 && t.b.cluster != nil && len(state.activeRanges) > 1 {
			// Poll the size, because this broker can learn that a range with a remote leader has grown without locking
			// that range, and so without triggering maintenance.
			next = min(next, expiry(now, minScanTicks*t.b.cfg.MaintenanceInterval))
		}
	}
	return next
}

// expiry returns the first time at which something written at the given time is older than age.
func expiry(written ident.Timestamp, age time.Duration) ident.Timestamp {
	return written + ident.Timestamp(age.Microseconds()) + 1
}

// maintain times out queued appends and starts compaction if needed. It rolls the open segment if it is too old,
// and schedules a roll if a better replica set is available (R5). If there is nothing to do, it marks the range as idle.
func (r *Range) maintain(t *catalog.Topic, now ident.Timestamp, clockOK bool) {
	generation := r.b.generation()
	part := r.lock()
	defer part.FlushAndUnlock()
	r.ExpireAppends(r.b.appendTimeout())
	r.measureKeys()
	busy := clockOK && r.rollByAge(part, t.Settings, now)
	busy = t.Type.Compacts() && r.maintainKeys(t) || busy
	busy = r.purgeKeys() || busy
	busy = r.KeepTime() || busy
	if r.rolledRecently(part) {
		return // not idle, so that its placement is checked again later
	}
	if r.isMisplaced(part, t) {
		r.b.misplaced.add(r)
		return
	}
	if clockOK && !busy {
		r.markIdle(part, t, generation)
	}
}

// rollByAge rolls the open segment if it is too old, or if all its records have expired, since retention only
// deletes sealed segments. It acts only on the range's leader, and reports whether a roll was needed. The
// caller must hold the range lock.
func (r *Range) rollByAge(part *replica.Driver, s catalog.Settings, now ident.Timestamp) bool {
	open, tail, serving := part.Committed()
	switch {
	case r.Ended() != nil:
		return false
	case serving:
		if s.RetentionAge > 0 && timeofday.IsAhead(tail.LastTime, now) {
			r.t.date(segmentEnd{open.ID, tail.End}, tail.LastTime) // so that it ages before it is sealed
		}
		return r.RollIfOld(&s, now)
	case now < r.openSegmentExpiry(s):
		return false
	}
	// Acquire leadership of the idle range, which seals the expired segment.
	r.DispatchQueued()
	return true
}

// openSegmentExpiry returns the time at which a range that a previous process left open needs a leader, or the constant
// never if this store should not lead it. That is when the open segment reaches the roll age, or all its records are past
// the retention age. A range with keys needs one at once if its log is ahead of the cluster time, because its time passes
// only under a leader. It also does if its topic may be large enough to compact, because only the key index shows how
// much has expired.
func (r *Range) openSegmentExpiry(s catalog.Settings) ident.Timestamp {
	cr := r.catalogRange()
	if cr.Open == nil || r.b.members.LeaderOf(cr) != r.b.owner.Store {
		return never
	}
	seg, ok := r.b.store.Segment(cr.Open.ID)
	if !ok {
		return never
	}
	info := seg.Info()
	tail := info.Tail
	if t := r.t.Info(); t.ReadByKey() && timeofday.IsAhead(tail.LastTime, r.b.clock.Timestamp()) ||
		t.Type.Compacts() && r.t.bytes(t)+info.BatchBytes() >= leader.MinDeadBytes {
		return overdue
	}
	if tail.UserBefore == cr.Open.UserBefore {
		return never
	}
	last := r.t.date(segmentEnd{cr.Open.ID, tail.Base}, tail.LastTime)
	rollAt := expiry(min(info.FirstTime, last), leader.RollAge(&s))
	if s.RetentionAge == 0 {
		return rollAt
	}
	return min(rollAt, expiry(last, s.RetentionAge))
}

// trim starts a goroutine that removes the segments that exceed the retention settings, unless one is already
// running. It reports whether there are any such segments.
func (t *Topic) trim(info *catalog.Topic, now ident.Timestamp, clockOK bool) bool {
	kept := t.bytes(info)
	gone := planner.Expired(info, info.Settings, kept, func(from []catalog.SealedSegment) bool {
		s := &info.Settings
		return clockOK && (now.Sub(t.segmentWritten(&from[0])) > s.RetentionAge ||
			timeofday.IsAhead(from[0].LastTime, now) && planner.Outlived(from, s.RetentionAge, leader.RollAge(s)))
	})
	if len(gone) == 0 || !t.trimming.CompareAndSwap(false, true) {
		return len(gone) > 0
	}
	started := t.b.Spawn(func() {
		defer t.trimming.Store(false)
		if hold := info.Settings.RetentionHoldBytes; hold > 0 {
			var err error
			if gone, err = t.applyRetentionHolds(info, gone, planner.Expired(info, catalog.Settings{RetentionBytes: hold}, kept, nil)); err != nil {
				t.b.log.Warn("retention postponed: failed to read the positions of groups and queues", "topic", info.Name.Short(), "err", err)
				return
			}
		}
		if guard := t.retentionGuard.Load(); guard != nil && !(*guard)(t, info, gone) {
			return
		}
		for _, x := range gone {
			if cr, ok := info.Range(x.Range); !ok || x.Through == cr.Segments[len(cr.Segments)-1].ID && !t.producerStateSurvivesTrim(info, cr) {
				return // retry on a later tick
			}
			cmd := catalog.Trim{Topic: info.ID, TopicVersion: info.Version, Range: x.Range, Through: x.Through}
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
	})
	if !started {
		t.trimming.Store(false)
	}
	return true
}

// producerStateSurvivesTrim reports whether the range's producer deduplication state has a snapshot in a
// segment after its sealed ones. Until it does, the range's last sealed segment may hold the only copy and must
// not be trimmed.
func (t *Topic) producerStateSurvivesTrim(info *catalog.Topic, cr *catalog.Range) bool {
	for _, keeper := range t.state.Load().activeRanges[0].SnapshotHolders(info, cr) {
		if !t.leaderHasSnapshot(keeper) {
			return false
		}
	}
	return true
}

// leaderHasSnapshot asks the leader of an active range whether its open segment contains a snapshot of the
// producer state. It returns false on any error.
func (t *Topic) leaderHasSnapshot(cr *catalog.Range) (has bool) {
	r := t.state.Load().activeRange(cr.KeyRange.First)
	if r.id != cr.ID {
		return false
	}
	ctx, cancel := context.WithTimeout(t.b.ctx, rpc.CallTimeout)
	defer cancel()
	err := rpc.HighWatermark.OnLeader(ctx, t.b.rpc, rpc.LeaderCall[*peerpb.ReachRequest, *peerpb.ReachResponse]{
		Range: r,
		Local: func(ctx context.Context) (bool, error) {
			part, err := r.lockServing(ctx)
			if err == nil {
				part.FlushAndUnlock()
				has = r.hasSnapshot()
			}
			return true, err
		},
		Request: r.highWatermarkRequest,
		Response: func(_ context.Context, res *peerpb.ReachResponse) error {
			has = res.Carried
			return nil
		},
	})
	return err == nil && has
}

// bytes returns the size of one replica of all the topic's segments.
func (t *Topic) bytes(info *catalog.Topic) uint64 {
	n := uint64(0)
	for _, r := range info.Ranges {
		n += t.rangeBytes(r)
	}
	return n
}

// rangeBytes returns the size of a range's segments, up to the known high watermark.
func (t *Topic) rangeBytes(r *catalog.Range) uint64 {
	n := uint64(0)
	for i := range r.Segments {
		n += r.Segments[i].Bytes
	}
	if r.Open == nil {
		return n
	}
	return n + t.highWatermarkOf(r).Bytes
}
