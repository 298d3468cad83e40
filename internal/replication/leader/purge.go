package leader

import (
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/state/keyindex"
)

const (
	// purgeDelay is the time between two passes over a key index that has dead keys. It is also the minimum age of the
	// keys that a pass removes, because removing one aborts all atomic groups that have watched a missing key since
	// before it was written; see keyindex.Index.UnchangedSince.
	purgeDelay = 10 * time.Second
	// urgentPurgeRate limits the bytes of index per second that are scanned while memory is short.
	urgentPurgeRate = 256 << 20
)

// PurgeState is the progress in removing deleted and expired keys from a key index.
type PurgeState uint8

const (
	// NoPurge means that the index has no dead keys.
	NoPurge PurgeState = iota
	// PurgeLater means that a pass is scheduled.
	PurgeLater
	// PurgeNow means that a pass has begun, which the driver must complete.
	PurgeNow
)

// purgeSchedule times the passes over a key index. The zero value has none scheduled.
type purgeSchedule struct {
	scheduled bool
	// since is when the pass was scheduled. head is the end of the log at that time, and lastHead at the last planning.
	since          quorum.Instant
	head, lastHead keyindex.Version
}

// hasPurgeableKeys reports whether some keys are dead at the given log time and may leave the index. The dead keys of a
// log stay until their records are trimmed; see history.Condition.
func (x *KeyIndex) hasPurgeableKeys(at ident.Timestamp) bool {
	return x.Log.Index == nil && x.HasDeadKeys(at)
}

// planPurge schedules or begins a pass if some keys are dead at the given log time. If urgent, it shortens purgeDelay to
// about the time between two calls.
func (x *KeyIndex) planPurge(now quorum.Instant, at ident.Timestamp, urgent bool) PurgeState {
	if !x.hasPurgeableKeys(at) {
		x.purges = purgeSchedule{lastHead: x.CommittedHead()}
		return NoPurge
	}
	s, head := x.purges, x.CommittedHead()
	x.purges.lastHead = head
	delay, before := purgeDelay, s.head
	if urgent {
		delay, before = min(delay, time.Duration(x.Memory()/urgentPurgeRate)*time.Second), s.lastHead
	}
	if s.scheduled && now < s.since.Add(delay) {
		return PurgeLater
	}
	x.purges = purgeSchedule{scheduled: true, since: now, head: head, lastHead: head}
	if !s.scheduled {
		return PurgeLater
	}
	x.BeginPurge(before)
	return PurgeNow
}

// purgeAhead continues the current pass for some leaves, or begins one without waiting for its schedule.
func (x *KeyIndex) purgeAhead(leaves int) {
	if !x.Purging() && x.hasPurgeableKeys(x.Clock()) {
		x.BeginPurge(x.purges.lastHead)
	}
	x.Purge(leaves)
}

// PlanPurge decides when dead keys leave the index. The driver calls it periodically until it returns NoPurge, and
// again at NextExpiry. urgent is set while memory is short.
//
// Keys expire by the log's clock, so an idle range logs the time once for each pass.
func (r *Leader) PlanPurge(urgent bool) PurgeState {
	if r.keys == nil || !r.Serves() {
		return NoPurge
	}
	if r.keys.Log.Index != nil && r.RetainedKeys().NeedsSweep() {
		return PurgeNow // a log has no compaction to remove the keys that were trimmed or split off
	}
	now, at := r.cfg.Env.Elapsed(), r.LogTime()
	state := r.keys.planPurge(now, at, urgent)
	first, logged := r.keys.FirstExpiry(), r.keys.AppendedClock()
	unlogged := first != 0 && first <= at && logged < min(at, r.keys.LastExpiry())
	if state != NoPurge && r.keys.purges.since == now && unlogged && r.cfg.Env.Room(0) == nil {
		_ = r.appendTimeRecord(at) // the next pass tries again
	}
	return state
}

// Purge removes some dead keys after PlanPurge has returned PurgeNow, and reports whether the pass has more to do.
func (r *Leader) Purge() bool { return r.keys != nil && r.keys.removeObsolete() }

// removeObsolete removes some trimmed or dead keys, and reports whether more remain.
func (x *KeyIndex) removeObsolete() bool { return x.Sweep(sweepLeaves) || x.Purge(sweepLeaves) }

// NextExpiry returns the cluster time at which the next key may expire, or zero if none will.
func (r *Leader) NextExpiry() ident.Timestamp {
	if r.keys == nil || r.keys.Log.Index != nil {
		return 0
	}
	return r.clock.Lead().FromLog(r.keys.FirstExpiry())
}

// NeedsTidy reports whether Tidy may have work to do, now or later, given the topic's current catalog entry.
func (f *Follower) NeedsTidy(t *catalog.Topic) bool {
	return f.keys != nil && (f.tidiedAt != t || f.keys.hasPurgeableKeys(f.keys.Clock()))
}

// Tidy removes trimmed segments from the follower's index and, if a pass is due, its dead keys.
func (f *Follower) Tidy(t *catalog.Topic, id ident.RangeID, now quorum.Instant, urgent bool) {
	if f.keys == nil {
		return
	}
	f.Keys(t, id)
	f.tidiedAt = t
	f.keys.reader = batch.Reader{} // frees the decompression buffer
	f.keys.planPurge(now, f.keys.Clock(), urgent)
	for f.keys.removeObsolete() {
	}
}
