package queue

import (
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/state/keyindex"
	"github.com/quirelog/quire/internal/state/schedule"
)

// maxUndated limits Census.Undated, and so the records that are read to find a queue's age.
const maxUndated = 32

// Census is a snapshot of one shard for counting its jobs; see Tally. Counts covers what the State alone shows. The fields
// from Ordered on describe what the caller must read to complete it.
type Census struct {
	Counts
	// Dying is the number of records whose dead letters are not stored yet. Dead is the shard's State.Dead.
	Dying, Dead uint64
	// Missed is the shard's State.Missed, and Unnoticed the number of further records that have been removed.
	Missed, Unnoticed uint64
	// Behind is where the shard's lag begins, and Held the number of its unfinished jobs before that.
	Behind Unread
	Held   uint64

	Ordered bool
	// Undated lists the first ready or leased records whose due time only the log has.
	Undated []keyindex.Place
	// Parked holds the jobs in runs; see CountParked.
	Parked schedule.Manifest
	// Keyed is the number of jobs that wait under keys of their own. All of them are redriven if Migrated is set.
	// OpenCopies holds the open records that have such a key too.
	Keyed      uint64
	Migrated   bool
	OpenCopies map[keyindex.Place]bool
	// Unread describes the records in the log. Those with one of the HeldKeys are blocked.
	Unread   Unread
	HeldKeys map[uint64]bool
	// OmitsHeldKeys is set if Unread.From leaves out keys with a backlog, whose newest records only its lag includes.
	OmitsHeldKeys bool
	// Overrides lists the unread records that are canceled, or whose delay no longer applies.
	Overrides map[keyindex.Place]Override
	// Canceled is the number of the canceled ones.
	Canceled uint64
	// unchecked lists the records that are in no count until CheckKeys has looked up their keys.
	unchecked []uncheckedRecord
}

// uncheckedRecord is the first open record of a key that a parked job may hold. due is 0 if only the log has that time.
type uncheckedRecord struct {
	place     keyindex.Place
	key, turn uint64
	due       ident.Timestamp
}

// Loss lists the removed records that a queue or shard has yet to count as missed, apart from those in Skipped.
type Loss struct {
	// Open are those that it has read, and Unread is the number of the others.
	Open   []keyindex.Place
	Unread uint64
}

// TakeCensus counts the open records of s, except for the lost ones. It goes by their deadlines, so the result is right
// although no timer has run, as in a state that was loaded only to be counted.
func TakeCensus(s *State, now time.Duration, day ident.Timestamp, lost Loss) Census {
	c := Census{Ordered: s.Ordered, Parked: s.Schedule.Manifest(), Keyed: s.Scheduled, Migrated: s.Schedule.Migrated, Unread: s.Unread()}
	c.Dead, c.Missed, c.Unnoticed = s.Dead, s.Missed, uint64(len(lost.Open))+lost.Unread
	c.Behind, c.Held = c.Unread, uint64(s.Open()-len(lost.Open))+s.Schedule.Len()+c.Unread.Skipped
	skip := make(map[keyindex.Place]bool, len(lost.Open))
	for _, p := range lost.Open {
		skip[p] = true
	}
	if c.Keyed > 0 || s.IsSharded() {
		c.OpenCopies = map[keyindex.Place]bool{}
	}
	for r := s.first; r != nil; r = r.next {
		if r.due > 0 && c.OpenCopies != nil {
			c.OpenCopies[r.place] = true
		}
		if !skip[r.place] {
			c.count(r, moment{now, day})
		}
	}
	c.Overrides, c.Canceled = make(map[keyindex.Place]Override, s.Overrides.unread.Len()), s.Overrides.UnreadCanceled()
	for o := range s.Overrides.unread.All() {
		c.Overrides[o.Place] = o.action
	}
	if s.Ordered {
		c.findHeldKeys(s)
	}
	return c
}

// CountDyingAsDead counts the dying records as the dead letters that they will be. The letters of a queue that is not
// loaded are stored only when it is, which may be long after a restart.
func (c *Census) CountDyingAsDead() { c.Dead, c.Dying = c.Dead+c.Dying, 0 }

func (c *Census) count(r *record, at moment) {
	switch r.class(at) {
	case ClassDue:
		due, _ := r.dueTime(at)
		c.unchecked = append(c.unchecked, uncheckedRecord{r.place, r.key, r.turn, due})
	case ClassBlocked:
		c.Blocked++
	case ClassDelayed:
		c.Delayed++
	case ClassRetrying:
		c.Retrying++
	case ClassLeased:
		c.Leased++
		c.noteAge(r, at)
	case ClassReady:
		if c.Ready++; r.waitsInMemory() {
			c.NoteDue(at.clusterTime(r.until))
		} else {
			c.noteAge(r, at)
		}
	default:
		c.Dying++
	}
}

// noteAge notes when a ready or leased record was last due.
func (c *Census) noteAge(r *record, at moment) {
	due, inLog := r.dueTime(at)
	if c.NoteDue(due); inLog && len(c.Undated) < maxUndated {
		c.Undated = append(c.Undated, r.place)
	}
}

// dueTime returns when r was last due. If that is 0, inLog reports whether the log has the time.
func (r *record) dueTime(at moment) (due ident.Timestamp, inLog bool) {
	switch {
	case r.dueAt != 0:
		return at.clusterTime(r.dueAt), false
	case r.from != nil:
		return r.from.due, false
	case IsRedriven(r.due): // before feature level 9, the time of the redrive is lost when the queue is unloaded
		return 0, false
	case r.due > 0 && r.due <= at.day:
		return r.due, false
	}
	return 0, true
}

// CheckKeys counts the open records that are blocked if a parked job holds their key, and otherwise ready; see keyGate. It
// also returns the first of the ready ones whose due time only the log has.
func (c *Census) CheckKeys(src schedule.Source) (out Counts, undated []keyindex.Place) {
	keys := make([]uint64, len(c.unchecked))
	for i, r := range c.unchecked {
		keys[i] = r.key
	}
	slices.Sort(keys)
	holds := c.Parked.Holds(src, keys, 1)
	for _, r := range c.unchecked {
		i, _ := slices.BinarySearch(keys, r.key)
		if holds[i].Count > 0 && holds[i].First.Seq < r.turn {
			out.Blocked++
			continue
		}
		out.Ready, out.Estimated = out.Ready+1, out.Estimated || holds[i].Err != nil
		if out.NoteDue(r.due); r.due == 0 && len(undated) < maxUndated {
			undated = append(undated, r.place)
		}
	}
	return out, undated
}

// findHeldKeys sets HeldKeys, and counts the records that an ordered queue has skipped in the log.
func (c *Census) findHeldKeys(s *State) {
	c.HeldKeys = make(map[uint64]bool, len(s.keyChains))
	for key, chain := range s.keyChains {
		c.HeldKeys[key] = chain.n > 0
	}
	allHeld := true
	for _, key := range s.lagging {
		// A key with a backlog and no open record either waits for a parked job, or is about to be read again.
		held := c.HeldKeys[key] || c.Parked.HoldsKeys()
		c.HeldKeys[key], allHeld = held, allHeld && held
	}
	if allHeld {
		c.Blocked += c.Unread.Skipped
		c.Unread.Skipped, c.OmitsHeldKeys = 0, s.HasLaggingKeys() && !c.Unread.NeedsScan
	} else {
		c.Unread.From, c.Unread.NeedsScan = s.cursor, true
	}
}

// CountParked returns the counts of the jobs in runs. It reads pages only of runs that are partly due, and estimates those
// that it cannot read.
func (c *Census) CountParked(src schedule.Source, day ident.Timestamp) Counts {
	m := c.Parked
	due, exact := m.EstimateDue(day)
	if !exact {
		if counted, err := m.CountDue(src, day); err == nil {
			due, exact = counted, m.Exact()
		}
	}
	all := m.Counts()
	out := Counts{
		Ready:    due[schedule.Delayed] + due[schedule.Retrying],
		Delayed:  all[schedule.Delayed] - min(due[schedule.Delayed], all[schedule.Delayed]),
		Retrying: all[schedule.Retrying] - min(due[schedule.Retrying], all[schedule.Retrying]),
		Blocked:  all[schedule.Blocked],
		// A delayed job joins its key only when it is recalled, and may turn out to be blocked.
		Estimated: !exact || c.Ordered && due[schedule.Delayed] > 0,
	}
	if out.Ready > 0 {
		out.NoteDue(m.OldestDue())
	} else if due[schedule.Blocked] > 0 && c.Ready+c.Leased+c.Retrying+out.Retrying == 0 {
		// Nothing is left that could block the first of them.
		out.Ready, out.Blocked, out.Estimated = 1, max(out.Blocked, 1)-1, true
		out.NoteDue(m.OldestDue())
	}
	return out
}
