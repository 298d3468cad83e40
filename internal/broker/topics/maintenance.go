package topics

import (
	"container/heap"
	"math"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/metadata/controlplane"
)

// A topic is maintained when one of these happens, so that an idle topic costs no CPU time:
//
//   - Its catalog entry changes, or one of its ranges is locked and unlocked. Both add it to
//     Manager.needsMaintenance.
//   - The deadline that Topic.maintain last returned passes.
//   - The nodes of the cluster or their liveness change, or the cluster time steps. Then all topics are visited.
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
func (b *Manager) generation() uint64 { return b.members.Generation() + b.clock.Generation() }

// maintenance is the state of maintenanceLoop.
type maintenance struct {
	b         *Manager
	deadlines deadlines
	// generation is the result of Manager.generation at the last scan of all topics, and untilScan the number
	// of ticks until the next one.
	generation uint64
	untilScan  int
}

// maintenanceLoop periodically checks the clock for jumps and maintains the topics that need it.
func (b *Manager) maintenanceLoop() {
	ticker := time.NewTicker(b.cfg.MaintenanceInterval)
	defer ticker.Stop()
	m, steps := maintenance{b: b}, uint64(0)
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
		m.tick(now, clockOK)
	}
}

// tick maintains the topics that are due, and returns their number.
func (m *maintenance) tick(now ident.Timestamp, clockOK bool) int {
	b := m.b
	for len(m.deadlines) > 0 && m.deadlines[0].deadline <= now {
		b.needsMaintenance.add(heap.Pop(&m.deadlines).(*Topic))
	}
	m.untilScan--
	if generation := b.generation(); m.untilScan <= 0 || generation != m.generation {
		all := b.AllTopics()
		for _, t := range all {
			b.needsMaintenance.add(t)
		}
		m.generation, m.untilScan = generation, max(minScanTicks, len(all)/scannedPerTick)
	}
	b.maintainKeyMemory()
	topics := b.needsMaintenance.drain()
	for _, t := range topics {
		m.schedule(t, t.maintain(now, clockOK), now)
	}
	return len(topics)
}

// schedule sets the time of t's next maintenance, replacing any earlier deadline.
func (m *maintenance) schedule(t *Topic, deadline, now ident.Timestamp) {
	if t.deadline == deadline {
		return
	}
	if t.deadline != 0 {
		heap.Remove(&m.deadlines, int(t.deadlineIndex))
	}
	switch {
	case deadline <= now:
		m.b.needsMaintenance.add(t) // not through the heap, because the clock may go back
	case deadline != never:
		t.deadline = deadline
		heap.Push(&m.deadlines, t)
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

// ChangesSince returns the topics that have changed in the local catalog; see controlplane.Control.ChangesSince.
func (b *Manager) ChangesSince(v controlplane.Version) controlplane.Delta {
	return b.control.ChangesSince(v)
}

// Served returns the handle of the topic with the given ID, brought up to date with the local catalog. It returns
// nil if the catalog has no such topic. Unlike Lookup, it does not contact other nodes.
func (b *Manager) Served(id ident.TopicID) *Topic {
	b.syncTopic(id)
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.topics[id]
}
