package producers

import (
	"time"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/ident"
)

// How long a producer is remembered after its last use, in log time. A client
// stops retrying after an hour, so what is forgotten is not sent again.
const (
	// ChosenLifetime is that of ids that the user chose.
	ChosenLifetime = 7 * 24 * time.Hour
	// DrawnLifetime is that of ids that nobody chose: each is of one run of one
	// producer.
	DrawnLifetime = 2 * time.Hour
	// CrowdedLifetime is that of ids that nobody chose, in a range that has more than
	// ManyProducers. One that sends the same batch again after so long, and had no answer
	// to it, may write it twice. The alternative is worse: a range that takes no new
	// producers for hours, since thousands ended without a word.
	CrowdedLifetime = 5 * time.Minute
)

// drawnBit tells the two kinds of ids apart, since a replay has only the log.
const drawnBit = 0x80

// Drawn says whether the id was drawn at random, rather than a user chose it.
func Drawn(id batch.ProducerID) bool { return id[0]&drawnBit != 0 }

// DrawnID makes of random bytes the id of a producer that nobody has named.
func DrawnID(random [16]byte) batch.ProducerID {
	random[0] |= drawnBit
	return random
}

// ChosenID makes of a digest of a user's name for a producer its id.
func ChosenID(digest [16]byte) batch.ProducerID {
	digest[0] &^= drawnBit
	return digest
}

const forever = ident.Timestamp(1<<63 - 1)

// expiry is when a producer that was last used at a time expires.
func expiry(id batch.ProducerID, last ident.Timestamp) ident.Timestamp {
	return expiryOf(id, last, DrawnLifetime)
}

// crowdedExpiry is when it is forgotten if the range has too many.
func crowdedExpiry(id batch.ProducerID, last ident.Timestamp) ident.Timestamp {
	return expiryOf(id, last, CrowdedLifetime)
}

func expiryOf(id batch.ProducerID, last ident.Timestamp, drawn time.Duration) ident.Timestamp {
	lifetime := ident.Timestamp(ChosenLifetime.Microseconds())
	if Drawn(id) {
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
		return p.last + ident.Timestamp(s.Policy.Window.Microseconds())
	}
	return expiry(id, p.last)
}

// gone is when a crowded range may forget a producer.
func (s *State) gone(id batch.ProducerID, p *producer) ident.Timestamp {
	if s.Patient || p.isUpload() {
		return s.expiryOf(id, p)
	}
	return crowdedExpiry(id, p.last)
}

// room says whether one more producer may be remembered.
func (s *State) room(now ident.Timestamp) bool {
	if len(s.producers)-s.uploads < MaxProducers {
		return true
	}
	if now < s.soonest {
		return false
	}
	live := 0
	for id, p := range s.producers {
		if now < s.gone(id, p) && !p.isUpload() {
			live++
		}
	}
	return live < MaxProducers
}

// evict forgets the producers that a crowded range has no room for.
func (s *State) evict(now ident.Timestamp) {
	if len(s.producers)-s.uploads < ManyProducers || now < s.soonest {
		return
	}
	s.soonest = forever
	for id, p := range s.producers {
		if at := s.gone(id, p); now >= at {
			s.remove(id)
		} else if !p.isUpload() {
			s.soonest = min(s.soonest, at)
		}
	}
}
