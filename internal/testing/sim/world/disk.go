package world

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/replication/quorum"
)

// Disk is a machine's stable storage and its queue of pending writes. Writes become durable in submission
// order, in group commits.
type Disk struct {
	// These fields inject disk faults. Hang is a time before which no write completes. Full makes the disk
	// reject writes that need space, and Failing makes every write fail.
	Hang          quorum.Instant
	Full, Failing bool
	// SkipRecoverySync simulates a bug: writes that survived a crash in the page cache are not synced at
	// startup, so the next crash loses them.
	SkipRecoverySync bool

	m       *Machine
	store   storage
	waiting []op
	round   int // number of waiting writes in the current group commit

	// refused maps each segment that had an append rejected to the sequence number of the last write queued at
	// that moment. The segment's appends up to that write are rejected too, because they would follow a gap.
	refused map[ident.SegmentID]uint64
	order   uint64
	// unsyncedFrom holds, per segment, the offset from which data is only in the page cache. It is empty unless
	// SkipRecoverySync is set.
	unsyncedFrom map[ident.SegmentID]ident.Offset
}

// op is a queued write. It has one function that applies the write, and one that delivers the result to the
// process that submitted it.
type op struct {
	do   func() quorum.WriteOutcome
	told func(quorum.WriteOutcome)
}

func newDisk(m *Machine) *Disk {
	return &Disk{m: m, store: newStorage(), refused: map[ident.SegmentID]uint64{}, unsyncedFrom: map[ident.SegmentID]ident.Offset{}}
}

// Submit queues a write. The first function applies it during a group commit. The second receives the result,
// unless the process has crashed.
func (d *Disk) Submit(do func() quorum.WriteOutcome, told func(quorum.WriteOutcome)) {
	d.order++
	d.waiting = append(d.waiting, op{do, told})
	if d.round == 0 {
		d.begin()
	}
}

func (d *Disk) begin() {
	w := d.m.World
	d.round = len(d.waiting)
	cost := w.Between(100*time.Microsecond, time.Millisecond)
	if !w.Calm && w.Chance(200) {
		cost = w.Between(0, 300*time.Millisecond)
	}
	if d.Hang > w.Now {
		cost += time.Duration(d.Hang - w.Now)
	}
	d.m.Later(cost, d.finish)
}

// finish completes the current group commit and starts the next.
func (d *Disk) finish() {
	round := d.waiting[:d.round]
	d.waiting = d.waiting[d.round:]
	d.round = 0
	done := make([]quorum.WriteOutcome, len(round))
	for i := range round {
		if d.Failing {
			done[i] = quorum.Failed
		} else {
			done[i] = round[i].do()
		}
	}
	failed := d.Failing
	d.m.Input(func() {
		for i := range round {
			round[i].told(done[i])
		}
	})
	if failed {
		d.m.World.Counts.DiskFailures++
		life := d.m.Life
		d.m.World.After(0, func() {
			if d.m.Life == life {
				d.m.Crash("since its disk failed") // a failed sync is fatal (D5)
			}
		})
		return
	}
	if len(d.waiting) > 0 {
		d.begin()
	}
}

// crash applies a random prefix of the pending writes and discards the rest.
func (d *Disk) crash() {
	for id, end := range d.unsyncedFrom {
		if g := d.store.segments[id]; g != nil {
			g.shorten(end) // lose the data that has been only in the page cache since the previous crash
		}
	}
	clear(d.unsyncedFrom)
	if d.SkipRecoverySync {
		for _, id := range slices.Sorted(maps.Keys(d.store.segments)) {
			d.unsyncedFrom[id] = d.store.segments[id].Tail.End
		}
	}
	for _, o := range d.waiting[:d.m.World.Rand.IntN(len(d.waiting)+1)] {
		if !d.Failing {
			o.do()
		}
	}
	maps.DeleteFunc(d.unsyncedFrom, func(id ident.SegmentID, end ident.Offset) bool {
		g := d.store.segments[id]
		return g == nil || g.Tail.End == end
	})
	d.waiting, d.round, d.Failing = nil, 0, false
	clear(d.refused)
}
