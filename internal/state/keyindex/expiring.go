package keyindex

import "github.com/quirelog/quire/internal/base/ident"

// Expiring is the part of a segment's live records that have an expiry. Once the last of them has expired, they are all
// garbage. A segment of short-lived values can therefore be trimmed without reading it, and without waiting for a purge
// to visit each key.
type Expiring struct {
	Bytes, Keys uint64
	// Last is no earlier than the latest expiry.
	Last ident.Timestamp
}

// account adds an entry if sign is 1, and subtracts it if sign is -1.
func (s *Expiring) account(e *Entry, sign int) {
	if e.Expiry != 0 {
		s.Bytes += uint64(sign * int(e.Size))
		s.Keys += uint64(sign)
		s.Last = max(s.Last, e.Expiry)
	}
}

func (s *Expiring) merge(other Expiring) {
	*s = Expiring{s.Bytes + other.Bytes, s.Keys + other.Keys, max(s.Last, other.Last)}
}

// discountExpired subtracts the expiring records from the live ones in each segment in which all of them have expired.
// The segments must be copies.
func (x *Index) discountExpired(copies []Extent) []Extent {
	for i := range copies {
		if e := &copies[i]; e.Expiring.Keys > 0 && (&Entry{Expiry: e.Expiring.Last}).Expired(x.clock) {
			e.Live, e.Keys, e.Expiring = e.Live-e.Expiring.Bytes, e.Keys-e.Expiring.Keys, Expiring{}
		}
	}
	return copies
}
