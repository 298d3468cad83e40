package queue

import (
	"slices"

	"github.com/quirelog/quire/internal/format/cursors"
)

// A reset removes all records from a queue and moves its cursor. A purge is a reset to the end of the topic. A
// reset takes three steps, so that it is atomic across the shards of a queue:
//
//  1. Suspend stops all deliveries. Once every shard has stopped, the caller resolves the target cursor. No record
//     after the end of the topic can then have been delivered, so a purge never repeats one.
//  2. CommitReset stores the target and a new generation number in the first shard. That write decides the reset.
//  3. Each shard is loaded again, and ApplyReset moves it to the target. A running shard never changes its generation,
//     so reads and writes that are in flight cannot bring a removed record back.
//
// The generation number is included in every receipt, and in the keys of the inbox.
// Changing it ends all leases and hides all delayed records at once, however many there are.

// maxRememberedResets is the number of resets whose retries a queue recognizes.
const maxRememberedResets = 16

// Control is the state that an operator's pause, purge or reset leaves in a queue.
type Control struct {
	// Paused stops all deliveries, including redeliveries. Consumers can still extend their leases, and ack,
	// nack or reject their records.
	Paused bool
	// Generation identifies the last reset that this queue or shard has applied, and is 0 if there was none.
	Generation uint64
	// suspended stops all deliveries while a reset is being prepared.
	suspended bool

	// In a sharded queue, the remaining fields are set only in the first shard.

	// Sweeping is true while the inbox may still hold records from before the last reset,
	// which have yet to be deleted.
	Sweeping bool
	// committed is the generation number of the last committed reset, and target is the encoded cursor that the
	// reset moves the queue to. An unsharded queue drops the target once it has applied it.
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
	// Skipped counts the unacknowledged records that the reset removes from the queue. Repeated counts the
	// finished records that will be delivered again. Leased counts the leases that the reset ends.
	Skipped, Repeated, Leased uint64
	// Estimated is true if Skipped and Repeated are not exact.
	Estimated bool
}

// EffectOf computes how many records a reset skips and how many it redelivers. Its arguments are:
//
//   - held: the number of records that the queue has read but that are not yet acknowledged or dead-lettered
//   - forward, back: the number of records by which the reset moves the cursor in either direction
//   - toStart: whether the reset moves the cursor to the start of the topic
//
// If the new cursor falls among the held records, the result is an estimate that assumes that they are the most
// recently read ones.
func EffectOf(held, forward, back uint64, toStart bool) Effect {
	kept := min(held, back)
	return Effect{Skipped: forward + held - kept, Repeated: back - kept, Estimated: kept > 0 && !toStart}
}

// Delivers reports whether records may be claimed.
func (s *State) Delivers() bool { return !s.Paused && !s.Resetting() }

// Resetting reports whether a reset is being prepared, or is committed and not applied.
func (s *State) Resetting() bool { return s.suspended || s.NeedsReset(s) }

// SetPaused pauses or resumes the queue. For a sharded queue, call it on the first shard.
func (s *State) SetPaused(paused bool) {
	s.Paused = paused
	s.Revise()
}

// Suspend stops all deliveries in preparation for a reset. For a sharded queue, call it on the first shard.
func (s *State) Suspend() {
	s.suspended = true
	s.Revise()
}

// AbortReset resumes deliveries after Suspend, unless the reset has been committed. A new coordinator of the
// queue's first shard must call it, because its predecessor may have crashed between Suspend and CommitReset.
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

// CommitReset records, in the queue's first shard, that all shards must move to the given cursor. That shard
// delivers nothing more until it has been stored and loaded again.
//
// The reset's generation number is at least wallClock. It therefore also exceeds the generations of a deleted
// queue with the same name, and of shards that were restored from a later backup than the first.
func (s *State) CommitReset(id uint64, to cursors.Cursor, e Effect, wallClock uint64) {
	s.committed, s.target, s.suspended = max(s.committed+1, wallClock), to.Encode(), false
	s.resets = append(s.resets[max(len(s.resets)+1-maxRememberedResets, 0):], committedReset{id, e})
	s.Revise()
}

// NeedsReset reports whether the queue's first shard has committed a reset that the shard s has not applied.
func (s *State) NeedsReset(first *State) bool { return first.committed > s.Generation }

// ApplyReset moves a shard that was just loaded to the cursor of the queue's last reset, unless it has already
// applied that reset. It removes all unacknowledged and delayed records, except those that are about to become
// dead letters.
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
			r.due = 0 // the reset invalidates its key in the inbox, so read it from the log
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
	s.Scheduled, s.deferred, s.deferredInexact, s.acks = 0, 0, false, ackHistory{}
	s.Schedule.reset()
	s.Overrides = Overrides{}
	s.dropOrphans(func(*orphan) bool { return true })
	clear(s.lagging)
	s.findLagging()
	return nil
}
