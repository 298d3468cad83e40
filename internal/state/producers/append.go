package producers

import (
	"fmt"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
)

// Accept records an idempotent producer's batch that was appended at the given offset, epoch and log time.
// Evaluate must have approved the batch, either just before or when the log was first written. If the batch is
// invalid, fenced or a duplicate, Accept returns an error wrapping ErrLog and changes nothing.
func (s *State) Accept(h *batch.Producer, records []Record, epoch ident.Epoch, base ident.Offset, now ident.Timestamp) error {
	s.mustBeComplete()
	if err := s.check(h, records); err != nil {
		return fmt.Errorf("%w: %w", ErrLog, err)
	}
	p := s.live(h.ID, now)
	if p != nil && h.Session < p.session {
		return fmt.Errorf("%w: a batch from session %d of producer %x comes after the newer session %d, which fenced it", ErrLog, h.Session, h.ID, p.session)
	}
	place := Place{Range: s.id, Epoch: epoch, Offset: base, AppendTime: now}
	defer s.updateCharge()
	if p.continuedBy(h, records) {
		before := p.sequenceBytes()
		p.entries[0].raiseFloor(h.Floor)
		p.entries[0].addRecords(records, place)
		s.sequenceBytes += p.sequenceBytes() - before
		p.last, s.nextEviction = p.usedAt(now), min(s.nextEviction, crowdedExpiry(h.ID, now))
		return nil
	}
	j := evaluator{entries: s.session(p, h.Session)}
	switch known := j.lookUp(records); {
	case known == 0:
	case now >= crowdedExpiry(h.ID, p.last), p.isUpload():
		p = nil // not a duplicate: the leader had evicted the producer before it appended this batch
	default:
		return fmt.Errorf("%w: %d duplicate records from producer %x starting at sequence %d", ErrLog, known, h.ID, h.First)
	}
	entries := s.next(p, h)
	for i := range entries {
		entries[i].addRecords(records, place)
	}
	if p == nil {
		s.evict(now)
	}
	s.put(h.ID, &producer{h.Session, p.usedAt(now), entries})
	if s.uploads > s.trimAt {
		s.trimUploads(now)
	}
	return nil
}

func (s *State) put(id batch.ProducerID, p *producer) {
	s.remove(id)
	s.producers[id] = p
	s.nextEviction = min(s.nextEviction, crowdedExpiry(id, p.last))
	s.peak, s.sequenceBytes = max(s.peak, len(s.producers)), s.sequenceBytes+p.sequenceBytes()
	if p.isUpload() {
		s.uploads++
	} else {
		s.nextExpiry = min(s.nextExpiry, expiry(id, p.last))
	}
}

func (s *State) remove(id batch.ProducerID) {
	p := s.producers[id]
	if p == nil {
		return
	}
	if s.sequenceBytes -= p.sequenceBytes(); p.isUpload() {
		s.uploads--
	}
	delete(s.producers, id)
}

// addRecords marks the sequence numbers of a batch's records as appended, skipping records whose keys are
// outside e's key range. The place argument is the log location of the batch's first record.
func (e *entry) addRecords(records []Record, place Place) {
	if runs := runsIn(make([]run, 0, 1), e.keyRange, records, place); len(runs) > 0 {
		e.add(runs)
	}
}

// runsIn groups a batch's records that lie in keyRange into runs of consecutive sequence numbers, and appends
// those to the given slice. The place argument is the log location of the batch's first record.
func runsIn(runs []run, keyRange keyspace.KeyRange, records []Record, place Place) []run {
	for n, r := range records {
		if !keyRange.Contains(r.Position) {
			continue
		}
		next := run{r.Sequence, 1, place}
		next.place.Offset += ident.Offset(n)
		next.place.Sum += r.Sum // the initial sum is 0, except in a worst-case size estimate
		if n := len(runs); n > 0 && next.follows(&runs[n-1]) {
			runs[n-1].count++
		} else {
			runs = append(runs, next)
		}
	}
	return runs
}

// Discard removes the records at and after the given offset, which were truncated from this range's log before
// they committed. Each producer's session, low watermark and last-use time are kept, because they describe the
// client and remain true without the records. A state replayed from the log may lack them, but makes the same
// decisions for clients that follow the protocol.
func (s *State) Discard(from ident.Offset) {
	s.Effects.Discard(from)
	s.messages.discard(from)
	s.Txns.Discard(from)
	for _, p := range s.producers {
		entries := make([]entry, len(p.entries))
		for i, e := range p.entries {
			var kept []run
			for _, r := range e.runs() {
				if r.place.Range == s.id && r.place.Offset+ident.Offset(r.count) > from {
					if r.place.Offset >= from {
						continue
					}
					r.count = uint64(from - r.place.Offset)
				}
				kept = append(kept, r)
			}
			e.setRuns(kept)
			entries[i] = e
		}
		s.sequenceBytes -= p.sequenceBytes()
		p.entries = entries
		s.sequenceBytes += p.sequenceBytes()
	}
}
