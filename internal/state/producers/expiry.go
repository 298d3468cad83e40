package producers

import (
	"maps"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
)

// How long a producer is remembered after its last use, in log time. A client stops retrying after an hour, so
// no retry arrives after the normal lifetimes.
const (
	// NamedLifetime applies to producers that the user named.
	NamedLifetime = 7 * 24 * time.Hour
	// RandomLifetime applies to producers with a random ID, which is used for a single run.
	RandomLifetime = 2 * time.Hour
	// CrowdedLifetime is the shorter lifetime of an idle unnamed producer in a range that tracks more than
	// ManyProducers producers, or on a broker whose memory for them is crowded. A producer that retries an unacknowledged
	// batch after this long may write it twice. The alternative is worse: a range that rejects new producers for
	// hours because thousands exited without closing.
	CrowdedLifetime = 5 * time.Minute
)

// randomIDBit distinguishes randomly generated producer IDs from those derived from a name. It is part of the
// ID because a replay of the log has no other way to tell them apart.
const randomIDBit = 0x80

// IsRandomID reports whether id was generated randomly and not derived from a name.
func IsRandomID(id batch.ProducerID) bool { return id[0]&randomIDBit != 0 }

// RandomID returns the ID of an unnamed producer, made from random bytes.
func RandomID(random [16]byte) batch.ProducerID {
	random[0] |= randomIDBit
	return random
}

// NamedID returns the ID of a named producer, made from the digest of its name.
func NamedID(digest [16]byte) batch.ProducerID {
	digest[0] &^= randomIDBit
	return digest
}

const forever = ident.Timestamp(1<<63 - 1)

// expiry returns when a producer expires, given the time of its last use.
func expiry(id batch.ProducerID, last ident.Timestamp) ident.Timestamp {
	return expiryOf(id, last, RandomLifetime)
}

// crowdedExpiry returns when an idle producer may be evicted from a range that tracks too many producers.
func crowdedExpiry(id batch.ProducerID, last ident.Timestamp) ident.Timestamp {
	return expiryOf(id, last, CrowdedLifetime)
}

func expiryOf(id batch.ProducerID, last ident.Timestamp, drawn time.Duration) ident.Timestamp {
	lifetime := ident.Timestamp(NamedLifetime.Microseconds())
	if IsRandomID(id) {
		lifetime = ident.Timestamp(drawn.Microseconds())
	}
	if last > forever-lifetime {
		return forever
	}
	return last + lifetime
}

// expiryOf returns when a producer expires if it is not used again.
func (s *State) expiryOf(id batch.ProducerID, p *producer) ident.Timestamp {
	if p.isUpload() {
		return p.last + ident.Timestamp(s.uploadLifetime(id).Microseconds())
	}
	return expiry(id, p.last)
}

// evictableAt returns the earliest time at which a range with too many producers may evict this one.
func (s *State) evictableAt(id batch.ProducerID, p *producer, now ident.Timestamp) ident.Timestamp {
	if p.isUpload() {
		return s.expiryOf(id, p)
	}
	return crowdedExpiry(id, s.lastUse(id, p, now))
}

// hasCapacity reports whether the range can track one more producer. A producer is optional if its client can do without
// it, and must then leave room for the others.
func (s *State) hasCapacity(optional bool, now ident.Timestamp) bool {
	count, limit := len(s.producers)-s.uploads, MaxProducers
	if optional {
		limit /= 2
	}
	if s.hasMemoryForProducer(optional) && count < limit {
		return true
	}
	if now < s.nextEviction {
		return false
	}
	live := 0
	for id, p := range s.producers {
		if now < s.evictableAt(id, p, now) && !p.isUpload() {
			live++
		}
	}
	return live < min(count, limit)
}

// evict removes idle producers if the range has at least ManyProducers, or the memory is crowded.
func (s *State) evict(now ident.Timestamp) {
	if now >= s.nextEviction && (len(s.producers)-s.uploads >= ManyProducers || s.isCrowded()) {
		s.removeIdle(now)
	}
}

// DropIdle removes the unnamed producers that have been idle for CrowdedLifetime, to make room in other ranges. If such a
// producer returns, it is treated as a new one, which may start at any sequence number.
func (s *State) DropIdle(now ident.Timestamp) {
	if now >= s.nextEviction {
		s.removeIdle(now)
		s.shrinkMap()
	}
	s.Txns.Expire(now.Add(-CrowdedLifetime))
	s.updateCharge()
}

func (s *State) removeIdle(now ident.Timestamp) {
	s.nextEviction = forever
	for id, p := range s.producers {
		if at := s.evictableAt(id, p, now); now >= at {
			s.remove(id)
		} else if !p.isUpload() {
			s.nextEviction = min(s.nextEviction, at)
		}
	}
}

// Expire frees the producers, uploads and message IDs whose lifetimes have ended. It returns the earliest time at which
// another call may free more, or zero if none remain.
func (s *State) Expire(now ident.Timestamp) (next ident.Timestamp) {
	s.messages.expire(now, &s.Policy)
	s.trimUploads(now)
	s.expireProducers(now)
	s.Txns.Expire(now.Add(-RandomLifetime))
	s.updateCharge()
	switch {
	case s.Messages()+s.uploads+s.Txns.Len() > 0:
		return now
	case len(s.producers) > 0:
		return s.nextExpiry
	}
	return 0
}

// sweepInterval is the minimum time between two scans for expired producers.
const sweepInterval = time.Minute

func (s *State) expireProducers(now ident.Timestamp) {
	if now >= s.nextExpiry {
		s.nextExpiry = forever
		for id, p := range s.producers {
			switch at := expiry(id, s.lastUse(id, p, now)); {
			case p.isUpload():
			case now >= at:
				s.remove(id)
			default:
				s.nextExpiry = min(s.nextExpiry, max(at, now.Add(sweepInterval)))
			}
		}
	}
	s.shrinkMap()
}

func (s *State) shrinkMap() {
	if len(s.producers) < s.peak/4 {
		s.producers, s.peak = maps.Collect(maps.All(s.producers)), len(s.producers)
	}
}
