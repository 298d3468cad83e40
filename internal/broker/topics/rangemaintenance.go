package topics

import (
	"sync/atomic"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/timeofday"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/leader"
	"github.com/quirelog/quire/internal/replication/replica"
)

// rangeMaintenance does the periodic work of one range, and knows when that work may be skipped.
type rangeMaintenance struct {
	r *Range
	// idle is non-nil while periodic maintenance may skip the range. pendingIdle is the value that idle gets when the
	// range lock, which protects it, is next released. Only markIdle sets pendingIdle, so any other use of the lock makes
	// the range non-idle again.
	idle        atomic.Pointer[idleState]
	pendingIdle *idleState
}

// run times out queued appends and starts compaction if needed. It rolls the open segment if it is too old,
// and schedules a roll if a better replica set is available (R5). If there is nothing to do, it marks the range as idle.
func (m *rangeMaintenance) run(t *catalog.Topic, now ident.Timestamp, clockOK bool) {
	r := m.r
	generation := r.b.scheduler.generation()
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.ExpireAppends(r.b.retries.appendTimeout())
	r.memory.measureKeys()
	busy := clockOK && !r.b.ReadOnly() && m.rollByAge(part, t.Settings, now)
	busy = t.Type.Compacts() && !r.b.ReadOnly() && r.compaction.maintain(t) || busy
	busy = r.memory.purgeKeys() || busy
	busy = r.leader.ForgetErasedKeys() || busy
	busy = r.leader.KeepTime() || busy
	busy = r.leader.Txns().ForgetSpans() || busy
	busy = r.resolver.maintain() || busy
	if r.placement.rolledRecently(part) {
		return // not idle, so that its placement is checked again later
	}
	if r.placement.isMisplaced(part, t) {
		r.b.placer.misplaced.add(r)
		return
	}
	if clockOK && !busy {
		m.markIdle(part, t, generation)
	}
}

// rollByAge rolls the open segment if it is too old, or if all its records have expired, since retention only
// deletes sealed segments. It acts only on the range's leader, and reports whether a roll was needed. The
// caller must hold the range lock.
func (m *rangeMaintenance) rollByAge(part *replica.Driver, s catalog.Settings, now ident.Timestamp) bool {
	r := m.r
	open, tail, serving := part.Committed()
	switch {
	case r.leader.Ended() != nil:
		return false
	case serving:
		if s.RetentionAge > 0 && timeofday.IsAhead(tail.LastTime, now) {
			r.t.ages.date(segmentEnd{open.ID, tail.End}, tail.LastTime) // so that it ages before it is sealed
		}
		return r.leader.RollIfOld(&s, now)
	case now < m.openSegmentExpiry(s):
		return false
	}
	// Acquire leadership of the idle range, which seals the expired segment.
	r.leader.DispatchQueued()
	return true
}

// openSegmentExpiry returns the time at which a range that a previous process left open needs a leader, or the constant
// never if this store should not lead it. That is when the open segment reaches the roll age, or all its records are past
// the retention age. A range with keys needs one at once if its log is ahead of the cluster time, because its time passes
// only under a leader. It also does if its topic may be large enough to compact, because only the key index shows how
// much has expired, and if it may have Kafka transactions, which only a leader resolves and reports.
func (m *rangeMaintenance) openSegmentExpiry(s catalog.Settings) ident.Timestamp {
	r := m.r
	cr := r.Catalog()
	if cr.Open == nil || r.b.members.LeaderOf(cr) != r.b.owner.Store || r.b.ReadOnly() {
		return never
	}
	if r.t.Info().KafkaTxns {
		return overdue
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
	last := r.t.ages.date(segmentEnd{cr.Open.ID, tail.Base}, tail.LastTime)
	rollAt := expiry(min(info.FirstTime, last), s.RollAge(info.BatchBytes()))
	if s.RetentionAge == 0 {
		return rollAt
	}
	return min(rollAt, expiry(last, s.RetentionAge))
}
