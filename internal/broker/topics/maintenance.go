package topics

import (
	"container/heap"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
)

// A topic is maintained when one of these happens, so that an idle topic costs no CPU time:
//
//   - Its catalog entry changes, or one of its ranges is locked and unlocked. Both add it to
//     scheduler.due.
//   - The deadline that Topic.maintain last returned passes.
//   - The nodes of the cluster or their liveness change, the write mode changes, or the cluster time steps. Then all topics are visited.
//
// A slow scan of all topics limits the damage if one of these triggers is ever missed.

const (
	// minScanTicks is the minimum number of maintenance ticks between two scans of all topics.
	minScanTicks = 10
	// scannedPerTick is the average number of topics that these scans visit per tick. The more topics there are, the
	// longer the interval.
	scannedPerTick = 20
)

// never is the deadline of a topic that needs no maintenance until something changes.
const never = ident.Timestamp(math.MaxInt64)

// overdue is a deadline that has always passed.
const overdue = ident.Timestamp(1)

// generation returns a number that changes whenever all topics need maintenance.
func (s *scheduler) generation() uint64 {
	return s.b.members.Generation() + s.b.clock.Generation() + uint64(s.b.control.WriteMode())
}

// scheduler decides when each topic is maintained. Any goroutine may add to due; only run uses the other fields.
type scheduler struct {
	b *Manager
	// due holds the topics to visit on the next tick.
	due topicSet

	deadlines deadlines
	// scanned is the result of generation at the last scan of all topics, and untilScan the number of ticks until the
	// next one.
	scanned   uint64
	untilScan int
}

// run periodically checks the clock for jumps and maintains the topics that need it. Retention, compaction and
// rolls wait until the catalog has caught up.
func (s *scheduler) run() {
	b := s.b
	ticker := time.NewTicker(b.cfg.MaintenanceInterval)
	defer ticker.Stop()
	steps := uint64(0)
	for {
		select {
		case <-b.ctx.Done():
			return
		case <-b.store.Done():
			return
		case <-ticker.C:
		}
		now, clockOK := b.clock.Check()
		for ; steps < b.clock.Steps(); steps++ {
			b.metrics.Limit("clock_jump")
		}
		if b.members.CaughtUp() {
			s.tick(now, clockOK)
		}
	}
}

// tick maintains the topics that are due, and returns their number.
func (s *scheduler) tick(now ident.Timestamp, clockOK bool) int {
	b := s.b
	for len(s.deadlines) > 0 && s.deadlines[0].deadline <= now {
		s.due.add(heap.Pop(&s.deadlines).(*Topic))
	}
	s.untilScan--
	if generation := s.generation(); s.untilScan <= 0 || generation != s.scanned {
		all := b.AllTopics()
		for _, t := range all {
			s.due.add(t)
		}
		s.scanned, s.untilScan = generation, max(minScanTicks, len(all)/scannedPerTick)
	}
	s.maintainKeyMemory()
	topics := s.due.drain()
	for _, t := range topics {
		s.schedule(t, t.maintain(now, clockOK), now)
	}
	return len(topics)
}

// schedule sets the time of t's next maintenance, replacing any earlier deadline.
func (s *scheduler) schedule(t *Topic, deadline, now ident.Timestamp) {
	if t.deadline == deadline {
		return
	}
	if t.deadline != 0 {
		heap.Remove(&s.deadlines, int(t.deadlineIndex))
	}
	switch {
	case deadline <= now:
		s.due.add(t) // not through the heap, because the clock may go back
	case deadline != never:
		t.deadline = deadline
		heap.Push(&s.deadlines, t)
	}
}

// deadlines is a min-heap of topics by Topic.deadline. It implements heap.Interface.
type deadlines []*Topic

func (d deadlines) Len() int           { return len(d) }
func (d deadlines) Less(i, j int) bool { return d[i].deadline < d[j].deadline }

func (d deadlines) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].deadlineIndex, d[j].deadlineIndex = int32(i), int32(j)
}

func (d *deadlines) Push(x any) {
	t := x.(*Topic)
	t.deadlineIndex = int32(len(*d))
	*d = append(*d, t)
}

func (d *deadlines) Pop() any {
	last := len(*d) - 1
	t := (*d)[last]
	(*d)[last], *d, t.deadline = nil, (*d)[:last], 0
	return t
}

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
		if !r.maintenance.isIdle(state.Info, now) &&
			(r.localReplica.Load() != nil || clockOK && now >= r.maintenance.openSegmentExpiry(s) || r.placement.isUnderReplicated(state.Info)) {
			r.maintenance.run(state.Info, now, clockOK)
		}
		next = min(next, r.maintenance.deadline(s))
		r.view.prune(state.Info)
		// Catch up the follower index after the range was marked idle, so that records that arrive meanwhile trigger
		// maintenance again.
		if t.b.cluster != nil && state.Info.ReadByKey() && !r.followerIndex.catchUp() {
			next = now
		}
	}
	if s.RetentionAge > 0 {
		t.ages.dateAll(state.Info) // on every node, since any may become the leader
	}
	if !state.activeRanges[0].RemoteLeader().IsZero() || t.b.ReadOnly() {
		return next
	}
	if slices.ContainsFunc(state.Info.Ranges, hasSegmentBelowFloor) {
		t.retention.deleteBelowFloors(state.Info)
		next = now
	}
	if s.RetentionBytes == 0 && s.RetentionAge == 0 {
		return next
	}
	if t.retention.deleteExpired(state.Info, now, clockOK) {
		return now
	}
	return min(next, t.retention.deadline(state, now))
}
