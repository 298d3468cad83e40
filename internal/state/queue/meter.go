package queue

import (
	"slices"
	"time"
)

// maxSkewPercent limits how uneven a sharded queue may be. If one shard would get this percentage of the
// traffic, sharding is not worth its cost.
const maxSkewPercent = 90

// Meter measures a queue's delivery rate and key distribution to decide when to shard it. The zero value is
// ready to use.
type Meter struct {
	// records is the number of deliveries since lastCheck. busyFor is how long the delivery rate had stayed
	// above the sharding threshold at that time.
	records            int
	lastCheck, busyFor time.Duration
	// sample counts deliveries by the first byte of the key's position. It is nil unless the queue is busy.
	sample *[slots]uint32
}

// Count records n deliveries and reports whether the caller should pass their keys to Sample.
func (m *Meter) Count(n int) (sampling bool) {
	m.records += n
	return m.sample != nil
}

// Sample records the slot of a delivered record.
func (m *Meter) Sample(slot Slot) { m.sample[slot]++ }

// Busy reports whether the queue has delivered at least the given number of records per second for the given
// duration. It must be called periodically, and the rate must be reached in every interval between calls.
func (m *Meter) Busy(now time.Duration, rate int, long time.Duration) bool {
	passed, records := now-m.lastCheck, m.records
	m.lastCheck, m.records = now, 0
	switch {
	case records == 0 || float64(records) < float64(rate)*passed.Seconds():
		m.busyFor, m.sample = 0, nil
	case m.sample == nil || m.busyFor >= long:
		m.busyFor, m.sample = 0, new([slots]uint32)
	default:
		m.busyFor += passed
		return m.busyFor >= long
	}
	return false
}

// Spreads reports whether the sampled deliveries would be spread evenly enough over the given number of shards
// to make sharding worthwhile. Call it only after Busy has returned true.
func (m *Meter) Spreads(parts int) bool {
	var each [MaxParts]uint64
	all := uint64(0)
	for slot, n := range m.sample {
		each[Slot(slot).Part(parts)] += uint64(n)
		all += uint64(n)
	}
	return 100*slices.Max(each[:]) < maxSkewPercent*all
}
