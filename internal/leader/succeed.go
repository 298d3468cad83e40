package leader

import (
	"time"

	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/quorum"
)

// Succession says why the next segment is opened.
type Succession uint8

const (
	_ Succession = iota
	// Full: the present one is full or old, or another set of stores would keep it better.
	Full
	// Renew: the next one must have another durability, or followers that have promised an
	// epoch which nobody has.
	Renew
)

// Succeed has the next segment opened. While the control plane cannot be reached the
// segment grows instead (R5); without other nodes it can always.
func (r *Range) Succeed(why Succession) {
	r.why = max(r.why, why)
	switch {
	case r.ended != nil || r.reaching:
	case r.cfg.Alone:
		r.roll()
	default:
		r.reaching, r.work.Reach = true, true
	}
}

// Reached says whether the control plane could be reached.
func (r *Range) Reached(ok bool) {
	if r.reaching = false; ok {
		r.roll()
	}
}

// Challenged: a store does not follow any more. A new grant wins it back, unless somebody else
// has one.
func (r *Range) Challenged() { r.Succeed(Renew) }

// CheckDurability has the segment succeeded if it was opened before the topic's
// durability was changed.
func (r *Range) CheckDurability() {
	if open, _, serving := r.log.Committed(); serving && r.cfg.World.Outdated(open.ID) {
		r.Succeed(Renew)
	}
}

// roll ends the open segment and begins the next. If it cannot now, the next append, or a
// look at the segment's age, tries again.
func (r *Range) roll() {
	renew := r.why == Renew
	if r.log.State() != quorum.Serving || !r.open && !(renew && r.whenIdle != nil) {
		return
	}
	if renew {
		// What is on its way may need the very store that is won back: it is not waited
		// for, and comes back if it is not committed. Who waited for it looks again.
		r.why, r.open, r.whenIdle, r.ending = 0, false, nil, nil
		_ = r.log.Regrant()
		return
	}
	r.why = 0
	r.quiesce(func() { _ = r.log.Roll() })
}

// minRollBytes is the least size at which a segment is rolled because of retention.
const minRollBytes = 64 << 10

// rollBytes is the size at which the open segment is rolled: the topic's segment size, and no
// more than a quarter of what retention keeps, so that what is kept stays near the limit.
func (r *Range) rollBytes() uint64 {
	s := &r.cfg.World.Topic().Settings
	if r.cfg.SegmentBytes > 0 {
		return r.cfg.SegmentBytes
	}
	size := s.SegmentBytes
	if s.RetentionBytes > 0 {
		size = min(size, max(s.RetentionBytes/4, minRollBytes))
	}
	return max(size, r.snapshotAllowance())
}

// RollAge is likewise the age at which a segment that is not empty is rolled.
func RollAge(s *catalog.Settings) time.Duration {
	if s.RetentionAge == 0 {
		return s.SegmentAge
	}
	return min(s.SegmentAge, max(s.RetentionAge/4, time.Second))
}

// RollIfOld rolls the open segment when it is old, and when all its records are past what
// retention keeps, so that they can be let go of. It says whether it does.
func (r *Range) RollIfOld(s *catalog.Settings, now ident.Timestamp) bool {
	_, tail, serving := r.log.Committed()
	old := r.first != 0 && now.Sub(r.first) >= RollAge(s)
	if !serving || !old && !(s.RetentionAge > 0 && tail.Users > 0 && now.Sub(tail.LastTime) > s.RetentionAge) {
		return false
	}
	r.Succeed(Full)
	return true
}

// HandOver has another process lead the range from now on: it is to be alive, and to have the open segment.
// What comes meanwhile waits, and goes there. It says false if this process does not lead the range, or
// changes it just now.
func (r *Range) HandOver(to catalog.Owner) bool {
	if r.ended != nil || !r.Serves() || r.ending != nil || r.reaching {
		return false
	}
	r.quiesce(func() { _ = r.log.HandOver(to) })
	return true
}

// Freeze stops the range's appends for a split or a merge (R4): they wait, and proposed gets what
// ends the range at its commit offset. It may never be called: when the range has Changed and is
// not frozen, or after Thaw.
func (r *Range) Freeze(proposed func(quorum.Proposal)) error {
	switch {
	case r.ended != nil:
		return r.ended
	case !r.Serves() || r.ending != nil:
		return ErrMoved // it changes just now
	}
	r.ending = proposed
	r.quiesce(func() {
		if r.log.End() != nil {
			r.ending = nil
		}
	})
	return nil
}

// Ending has the proposal that ends the range.
func (r *Range) Ending(p quorum.Proposal) {
	proposed := r.ending
	if r.ending = nil; proposed == nil {
		r.log.Cancel() // whoever wanted it has given up
		return
	}
	proposed(p)
}

// Thaw goes on after a Freeze that comes to nothing.
func (r *Range) Thaw() {
	r.ending = nil
	switch {
	case r.log.State() == quorum.Frozen:
		r.log.Cancel()
	case r.log.State() == quorum.Serving && r.whenIdle != nil:
		r.whenIdle = nil
		r.resume()
	}
}
