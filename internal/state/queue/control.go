package queue

import (
	"slices"

	"github.com/quirelog/quire/internal/format/cursors"
)

// A reset removes all records from a queue and moves its cursor. A purge is a reset to the end of the topic. It takes
// three steps, so that it is atomic across the parts of a sharded queue:
//
//  1. Suspend stops all deliveries. Once every part has stopped, the caller resolves the target cursor. No record
//     after the end of the topic can then have been delivered, so a purge never repeats one.
//  2. CommitReset stores the target and a new generation in the first part. That write decides the reset.
//  3. Each part is loaded again, and ApplyReset moves it to the target. A running part never changes its generation,
//     so reads and writes that are in flight cannot bring a removed record back.
//
// The generation is part of every receipt and of the keys in the schedule. Changing it ends all leases and hides all
// scheduled records at once, however many there are.

// maxRememberedResets is the number of resets whose retries a queue recognizes.
const maxRememberedResets = 16

// Control is the state that an operator's pause, purge or reset leaves in a queue. It must stay zero until all nodes
// can read format version 4.
type Control struct {
	// Paused stops all deliveries, including redeliveries. Leases can still be extended and ended.
	Paused bool
	// Generation identifies the last reset that this part has applied, and is 0 if there was none.
	Generation uint64
	// suspended stops all deliveries while a reset is being prepared.
	suspended bool

	// The remaining fields are set only in the first part.

	// Sweeping is true while the schedule may hold records of earlier generations.
	Sweeping bool
	// committed is the generation of the last committed reset, and target is its encoded cursor. An unsharded queue
	// drops the target once it has applied it.
	committed uint64
	target    string
	// resets lists the latest resets, oldest first.
	resets []committedReset
}

// committedReset is the request ID of a reset and the response to it.
type committedReset struct {
	id     uint64
	effect Effect
}

// Effect describes what a reset changes.
type Effect struct {
	// Skipped counts unsettled records that will not be delivered, and Repeated settled records that are delivered
	// again. Leased counts the leases that end.
	Skipped, Repeated, Leased uint64
	// Estimated is true if Skipped and Repeated are not exact.
	Estimated bool
}

// EffectOf computes the effect of a reset. held is the number of unsettled records before the queue's cursor. forward
// is the number of records that the cursor moves past, and back the number that it moves before. toStart is true if
// no record precedes the target.
//
// A target among the held records gives an estimate, which assumes that these are the most recently read records.
func EffectOf(held, forward, back uint64, toStart bool) Effect {
	kept := min(held, back)
	return Effect{Skipped: forward + held - kept, Repeated: back - kept, Estimated: kept > 0 && !toStart}
}

// Delivers reports whether records may be claimed.
func (s *State) Delivers() bool { return !s.Paused && !s.suspended && !s.NeedsReset(s) }

// SetPaused pauses or resumes the queue. Call it on the first part.
func (s *State) SetPaused(paused bool) {
	s.Paused = paused
	s.Revise()
}

// Suspend stops all deliveries in preparation for a reset. Call it on the first part.
func (s *State) Suspend() {
	s.suspended = true
	s.Revise()
}

// AbortReset undoes Suspend, unless the reset has been committed. A new coordinator of the first part must call it,
// because its predecessor may have stopped between the two steps.
func (s *State) AbortReset() {
	if s.suspended {
		s.suspended = false
		s.Revise()
	}
}

// FindReset returns the effect of the reset with the given request ID, if it is one of the latest.
func (s *State) FindReset(id uint64) (e Effect, found bool) {
	i := slices.IndexFunc(s.resets, func(r committedReset) bool { return r.id == id })
	if i < 0 {
		return e, false
	}
	return s.resets[i].effect, true
}

// CommitReset records, in the first part, that all parts must move to the cursor to. The part delivers nothing more
// until it has been stored and loaded again.
//
// The new generation is at least wallClock, so that it also exceeds the generations of a deleted queue with the same
// name, and of parts that were restored from a later moment than the first.
func (s *State) CommitReset(id uint64, to cursors.Cursor, e Effect, wallClock uint64) {
	s.committed, s.target, s.suspended = max(s.committed+1, wallClock), to.Encode(), false
	s.resets = append(s.resets[max(len(s.resets)+1-maxRememberedResets, 0):], committedReset{id, e})
	s.Revise()
}

// NeedsReset reports whether the first part has committed a reset that s has not applied.
func (s *State) NeedsReset(first *State) bool { return first.committed > s.Generation }

// ApplyReset moves a part that was just loaded to the target of the first part's last reset, unless it has already
// applied that reset. It removes all open and scheduled records, except those that are about to become dead letters.
func (s *State) ApplyReset(first *State) error {
	if !s.NeedsReset(first) {
		return nil
	}
	to, err := cursors.Decode(first.target)
	if err != nil {
		return err
	}
	for r := s.last; r != nil; r = r.prev {
		if r.phase == dying {
			r.due = 0 // its copy in the schedule belongs to the old generation, so it is read from the log
			continue
		}
		s.Forget(r.place)
	}
	if s.IsSharded() {
		to = to.Share(s.keyRanges())
	} else {
		s.target = ""
	}
	s.cursor, s.Generation, s.Sweeping = to, first.committed, s.Number == 0
	s.Scheduled, s.deferred, s.deferredInexact, s.parking, s.acks = 0, 0, false, nil, ackHistory{}
	clear(s.lagging)
	s.findLagging()
	return nil
}
