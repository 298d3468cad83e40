package topics

import (
	"time"

	"github.com/quirelog/quire/internal/base/tasks"
	"github.com/quirelog/quire/internal/broker/topics/deleter"
	"github.com/quirelog/quire/internal/metadata/catalog"
)

// This file frees what the broker holds for segments and ranges that have ended or left the catalog.

// releaseInterval is the time between two runs of releaseLoop.
const releaseInterval = time.Minute

// releaseEnded frees the state of the ranges that were split or merged between two snapshots of the topic, and of the
// segments that were trimmed or replaced. The children must have inherited from their parents.
func (t *Topic) releaseEnded(before, next *topicState) {
	for _, r := range before.activeRanges {
		if cr, ok := next.Info.Range(r.id); !ok || cr.Sealed() {
			r.retire()
			t.b.Spawn(r.releaseState) // followerIndex.mu cannot be locked during a refresh
		}
	}
	for _, old := range before.Info.Ranges {
		cr, ok := next.Info.Range(old.ID)
		if !ok {
			t.b.releaseRange(old) // it is sealed and fully trimmed
			continue
		}
		replaced := cr.Replacements > old.Replacements || cr.Replacing != old.Replacing
		for i := 0; i < len(old.Segments) && (replaced || old.Segments[i].End <= cr.Start); i++ {
			if now, _ := cr.Find(old.Segments[i].Base); now.ID != old.Segments[i].ID {
				t.b.maps.Drop(old.Segments[i].ID)
			}
		}
		if old.Open != nil && (cr.Open == nil || cr.Open.ID != old.Open.ID) && cr.Segment(old.Open.ID) == nil {
			t.b.maps.Drop(old.Open.ID)
		}
	}
}

// releaseState frees the key indexes and the deduplication state of a range that was split or merged. Its replica refers to
// the Range for as long as any of its segments remain.
func (r *Range) releaseState() {
	r.followerIndex.mu.Lock()
	r.followerIndex.Drop()
	r.followerIndex.unlock()
	part := r.lock()
	defer part.FlushAndUnlock()
	r.leader.DropEndedState()
}

// releaseRange frees the replica and the cached key maps of a range that has left the catalog.
func (b *Manager) releaseRange(cr *catalog.Range) {
	b.replicas.Drop(cr.ID)
	for _, g := range cr.All() {
		b.maps.Drop(g.ID)
	}
}

// releaseLoop frees what no single change of the catalog makes obsolete.
func (b *Manager) releaseLoop(segments *deleter.Deleter) {
	for tasks.Pause(b.ctx, releaseInterval); b.ctx.Err() == nil; tasks.Pause(b.ctx, releaseInterval) {
		b.sessions.fenced.expire(b.clock.Timestamp())
		b.sessions.predecessors.expire(b.clock.Timestamp())
		if err := segments.DropDeletedRanges(b.ctx); err != nil {
			b.log.Debug("postponed the release of deleted ranges", "err", err)
		}
	}
}
