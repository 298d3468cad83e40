package queue

import (
	"slices"
	"time"
)

// lopsided is the percentage of the records in one part from which on a cut would cost and not help.
const lopsided = 90

// Meter decides when a queue is cut. The zero value has seen nothing.
type Meter struct {
	// records were handed out since looked. The queue has been busy for so long before that.
	records         int
	looked, busyFor time.Duration
	// sample counts records by slot. Only a busy queue has one.
	sample *[slots]uint32
}

// Count notes that records were handed out, and says whether Sample wants their keys.
func (m *Meter) Count(n int) (sampling bool) {
	m.records += n
	return m.sample != nil
}

// Sample notes the hash of the key of such a record.
func (m *Meter) Sample(key uint64) { m.sample[SlotOf(key)]++ }

// Busy is called now and then. It says whether the queue has handed out rate records a second, at each call,
// for so long.
func (m *Meter) Busy(now time.Duration, rate int, long time.Duration) bool {
	passed, records := now-m.looked, m.records
	m.looked, m.records = now, 0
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

// Spreads says of a queue that is Busy whether its records would spread over so many parts.
func (m *Meter) Spreads(parts int) bool {
	var each [MaxParts]uint64
	all := uint64(0)
	for slot, n := range m.sample {
		each[Slot(slot).Part(parts)] += uint64(n)
		all += uint64(n)
	}
	return 100*slices.Max(each[:]) < lopsided*all
}
