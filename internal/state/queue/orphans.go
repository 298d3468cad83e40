package queue

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// orphan is a lease that the queue no longer honours, although its consumer may not know that and goes on working. Either the
// lease ended with an earlier coordinator, or its job was canceled. An orphan counts towards MaxConcurrency until it expires or its
// consumer settles it in any way. The orphan of a canceled job also keeps blocking its key.
type orphan struct {
	place   keyindex.Place
	attempt uint32
	until   time.Duration
	// holder and releasedAt are those of a canceled record. They are not stored.
	holder     ConsumerID
	releasedAt time.Duration
	// blocker is the canceled record if the queue is ordered. It is no longer open, but still the head of its key.
	blocker *record
}

// addOrphan inserts o in the order of expiry.
func (l *limiter) addOrphan(o orphan) {
	i := len(l.orphans)
	for i > 0 && l.orphans[i-1].until > o.until {
		i--
	}
	l.orphans = slices.Insert(l.orphans, i, o)
}

// findOrphan returns the orphan of an attempt, or nil. It is valid until the list changes.
func (l *limiter) findOrphan(p keyindex.Place, attempt uint32) *orphan {
	for i := len(l.orphans) - 1; i >= 0; i-- {
		if o := &l.orphans[i]; o.place == p && o.attempt == attempt {
			return o
		}
	}
	return nil
}

// endOrphan stops counting a lease whose consumer has let go of it.
func (s *State) endOrphan(l Lease) {
	s.dropOrphans(func(o *orphan) bool {
		return o.place == l.Place && o.attempt == l.Attempt && (l.Since == 0 || l.Since > o.releasedAt)
	})
}

// dropOrphans removes the matching orphans, and unblocks their keys.
func (s *State) dropOrphans(matches func(*orphan) bool) {
	l := &s.limiter
	for i := len(l.orphans) - 1; i >= 0; i-- {
		if o := &l.orphans[i]; matches(o) {
			s.unblock(o)
			l.orphans, l.unstored = slices.Delete(l.orphans, i, i+1), true
		}
	}
}

func (s *State) expireOrphans(now time.Duration) {
	for l := &s.limiter; len(l.orphans) > 0 && l.orphans[0].until <= now; l.orphans = l.orphans[1:] {
		s.unblock(&l.orphans[0])
	}
}

func (s *State) unblock(o *orphan) {
	if o.blocker != nil {
		s.releaseKey(o.blocker)
		o.blocker = nil
		s.limiter.blockers--
	}
}

// releaseKey lets the next job of a finished record's key proceed, unless the record has another reason to block it.
func (s *State) releaseKey(r *record) {
	if r.blocksTwice {
		r.blocksTwice = false
		return
	}
	s.unlinkFromKey(r)
}

// CanceledLease returns the holder and the end of the lease of a canceled job, if that still has its slot or its key.
func (s *State) CanceledLease(now time.Duration, day ident.Timestamp, p keyindex.Place) (consumer string, until ident.Timestamp) {
	for _, o := range s.limiter.orphans {
		if o.place == p && o.until > now {
			consumer, until = s.consumerName(o.holder), day.Add(o.until-now)
		}
	}
	return consumer, until
}

// HasUnstoredLeases reports whether the next coordinator would count a lease for too short or too long a time, unless the
// state is stored.
func (s *State) HasUnstoredLeases() bool { return s.limiter.unstored }

// appendHeldKeys encodes the orphans that block a key.
func appendHeldKeys(b []byte, s *State, at moment) []byte {
	if !s.StoresHeldKeys || !s.Ordered {
		return b
	}
	for _, o := range s.limiter.orphans {
		if o.blocker == nil {
			continue
		}
		for _, n := range []uint64{uint64(o.place.Range), uint64(o.place.Offset), uint64(o.attempt), uint64(at.day.Add(o.until - at.now))} {
			b = binary.AppendUvarint(b, n)
		}
		b = binary.LittleEndian.AppendUint64(b, o.blocker.key)
	}
	return b
}

func loadHeldKeys(in *varint.Scanner, s *State, at moment) {
	l := &s.limiter
	s.StoresHeldKeys = true
	for len(in.Rest) > 0 && !in.Bad {
		p := keyindex.Place{Range: ident.RangeID(in.Uvarint()), Offset: ident.Offset(in.Uvarint())}
		attempt, until, key := in.Uvarint(), at.now+ident.Timestamp(in.Uvarint()).Sub(at.day), in.Take(8)
		if in.Bad = in.Bad || !s.Ordered || attempt > math.MaxUint32 || l.blockers >= maxLoadedRecords; in.Bad {
			return
		}
		o := l.findOrphan(p, uint32(attempt)) // section 3 has it too if there is a limit
		if o == nil {
			l.addOrphan(orphan{place: p, attempt: uint32(attempt), until: until})
			o = l.findOrphan(p, uint32(attempt))
		}
		if r := (&record{place: p, key: binary.LittleEndian.Uint64(key)}); o.blocker == nil && s.prependToKey(r) {
			o.blocker = r
			l.blockers++
		}
	}
}

// prependToKey makes r, which is not open, the head of its key. It reports false if the present head can no longer be held back.
func (s *State) prependToKey(r *record) bool {
	chain := s.keyChains[r.key]
	head := chain.last
	for head != nil && head.prevInKey != nil {
		head = head.prevInKey
	}
	switch {
	case head == nil:
		chain.last = r
	case s.records[head.place] != head || head.phase == leased || head.phase == dying:
		return false
	default:
		until := head.until
		s.withdraw(head)
		head.phase, head.until, head.prevInKey, r.nextInKey = blocked, until, r, head
	}
	chain.n++
	s.keyChains[r.key] = chain
	return true
}
