package topics

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/replication/quorum"
	"github.com/quirelog/quire/internal/replication/replica"
)

// idleState records that a range needs no maintenance. It is cleared the next time the range is locked and
// unlocked. Skipping idle ranges matters because a broker may have thousands, and checking them would dominate
// its idle CPU use.
type idleState struct {
	// topic and generation are the topic's catalog entry and the result of scheduler.generation when
	// the range was found to be idle. If either changes, the range needs maintenance again.
	topic      *catalog.Topic
	generation uint64
	// until is when the open segment is due to be rolled, its records expire, or a key does.
	until ident.Timestamp
}

// isIdle reports whether nothing has changed or become due since the range was last maintained.
func (m *rangeMaintenance) isIdle(topic *catalog.Topic, now ident.Timestamp) bool {
	l := m.idle.Load()
	return l != nil && l.topic == topic && l.generation == m.r.b.scheduler.generation() && now < l.until
}

// deadline returns the time at which the range next needs maintenance if nothing changes. It need not
// account for a range that is in use, because Release has already scheduled maintenance for such a range.
func (m *rangeMaintenance) deadline(s catalog.Settings) ident.Timestamp {
	if l := m.idle.Load(); l != nil {
		return l.until
	}
	return m.openSegmentExpiry(s)
}

// markIdle marks the range as idle, unless it has pending work, and frees its spare buffers. The mark takes
// effect when the lock is released. The caller must hold the range lock.
func (m *rangeMaintenance) markIdle(part *replica.Driver, topic *catalog.Topic, generation uint64) {
	r := m.r
	s := topic.Settings
	l := &idleState{topic: topic, generation: generation, until: never}
	_, _, serving := part.Committed()
	switch {
	case r.leader.Busy():
		return
	case !serving && part.State() != quorum.Idle:
		return // the leader is changing
	case !serving:
		l.until = m.openSegmentExpiry(s) // the open segment may hold records from a previous process
	default:
		if due, ok := r.leader.RollDeadline(&s); ok {
			l.until = due
		}
		if due := r.leader.NextExpiry(); due != 0 {
			l.until = min(l.until, due)
		}
	}
	if again := r.leader.Shrink(); again != 0 {
		l.until = min(l.until, again)
	}
	m.pendingIdle = l
	part.Shrink()
}

// beforeUnlock publishes the idle mark, or else schedules maintenance. The caller must hold the range lock.
func (m *rangeMaintenance) beforeUnlock() {
	if m.pendingIdle != nil || m.idle.Load() != nil {
		m.idle.Store(m.pendingIdle)
		m.pendingIdle = nil
	}
	if m.idle.Load() == nil {
		m.r.b.scheduler.due.add(m.r.t)
	}
}
