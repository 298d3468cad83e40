package queue

import "time"

const (
	// RateWindow is the time over which a queue's rates are averaged.
	RateWindow = time.Minute
	rateSlots  = 12
	slotLength = RateWindow / rateSlots
)

// Rates are the recent results of a queue's deliveries, in records per second.
type Rates struct {
	// Failed counts the deliveries that were nacked or rejected, whose lease expired, or whose transaction failed.
	Acked, Failed float64
	// Window is the time that the rates cover. It is shorter than RateWindow soon after the state was loaded.
	Window time.Duration
}

// outcomeHistory counts the results of deliveries in consecutive slots of time. It is not stored.
type outcomeHistory struct {
	// slots is a ring, and newest is the number of the slot that was last written, counted from the origin of time.
	slots  [rateSlots]outcomeCounts
	newest int64
}

type outcomeCounts struct{ acked, failed uint32 }

// at returns the counts of the slot that contains now, and clears the slots that have left the window.
func (h *outcomeHistory) at(now time.Duration) *outcomeCounts {
	current := max(int64(now/slotLength), h.newest)
	for n := max(h.newest, current-rateSlots) + 1; n <= current; n++ {
		h.slots[n%rateSlots] = outcomeCounts{}
	}
	h.newest = current
	return &h.slots[current%rateSlots]
}

// Rates returns the queue's rates over the last minute.
func (s *State) Rates(now time.Duration) (r Rates) {
	s.outcomes.at(now)
	r.Window = min(now, RateWindow-slotLength+now%slotLength)
	seconds := max(r.Window, time.Second).Seconds() // a single early ack must not look like a burst
	for _, slot := range s.outcomes.slots {
		r.Acked += float64(slot.acked) / seconds
		r.Failed += float64(slot.failed) / seconds
	}
	return r
}
