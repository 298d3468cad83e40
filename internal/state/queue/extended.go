package queue

import "time"

// ExtendedLease describes a lease that its consumer has extended.
type ExtendedLease struct {
	// Consumer is the holder of the lease, if it is known.
	Consumer string
	// Held is the time since the claim.
	Held       time.Duration
	Extensions uint32
}

// LongestLease returns the oldest of the leases that were extended, if there is one. A worker extends its lease for as long
// as its handler runs, so this is the only trace of a handler that hangs.
func (s *State) LongestLease(now time.Duration) (ExtendedLease, bool) {
	var oldest *record
	for _, r := range s.timed {
		if r.phase == leased && r.until > now && r.extensions > 0 && (oldest == nil || r.leasedAt < oldest.leasedAt) {
			oldest = r
		}
	}
	if oldest == nil {
		return ExtendedLease{}, false
	}
	l := ExtendedLease{Held: max(now-oldest.leasedAt, 0), Extensions: oldest.extensions}
	for name, c := range s.consumers {
		if c.id == oldest.holder {
			l.Consumer = name
		}
	}
	return l, true
}
