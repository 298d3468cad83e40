package leader

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Compaction thresholds and work limits. See Compaction for the mechanism.

const (
	// MinDeadBytes is the amount of garbage below which a range is not compacted. A topic with smaller segments
	// uses its segment size instead.
	MinDeadBytes = 16 << 20
	// CopyBytes is about how many bytes a compaction copies per lock acquisition.
	CopyBytes = 64 << 10
	// sweepLeaves is how many leaves of the key index are scanned for obsolete keys each time the lock is held.
	sweepLeaves = 16
)

// ErrInterrupted means that a compaction stopped because the range changed. A later compaction, possibly on
// another leader, continues the work.
var ErrInterrupted = errors.New("compaction stopped because the range was split, merged, rolled back or lost its leader")

// Usage is the size of a range's log, including the logs of its ancestors. All is the total in bytes, and Live
// is the size of the records that the key index still refers to.
type Usage struct {
	All, Live uint64
	// openAll and openLive are the total bytes and the live bytes of the open segment.
	openAll, openLive uint64
	// emptied counts the bytes of compacted segments that are kept for slow readers or for other ranges.
	emptied uint64
}

// Dead returns the size of the obsolete records in the log, which the key index no longer refers to.
func (u *Usage) Dead() uint64 { return u.All - min(u.All, u.Live) }

// OpenDead returns the size of the obsolete records in the open segment.
func (u *Usage) OpenDead() uint64 { return u.openAll - min(u.openAll, u.openLive) }

// Usage returns the total and live sizes of the log, summed over the segments in the key index.
func (x *KeyIndex) Usage() (u Usage) {
	for _, e := range x.Extents() {
		u.All += e.Bytes
		u.Live += e.Live
		u.openAll, u.openLive = e.Bytes, e.Live // the last extent is the open segment
		if e.Emptied {
			u.emptied += e.Bytes
		}
	}
	return u
}

// Sweep removes some keys that no longer belong to the range from its index, and reports whether more remain.
func (r *Leader) Sweep() bool { return r.keys != nil && r.keys.Sweep(sweepLeaves) }

// Compaction is the state of one compaction of a cache or counter range.
//
// Unlike in Kafka, compaction never rewrites a segment. The leader appends the live records of the oldest
// segment to the end of the log again, and then trims that segment. The copies are replicated like any other
// batch, so followers need no compaction logic and a failover loses no committed progress. The cost is that
// live data crosses the network again.
//
// Segments are processed oldest first, starting with those of the range's ancestors, so that a tombstone never
// disappears before the value it deleted (K3). For each segment:
//
//  1. The driver reads its batches without the lock and passes them to Copy.
//     Copy checks each record against the index and appends the live ones
//     under one lock acquisition, so a copy cannot overwrite a newer value (K2).
//  2. The compaction waits until the copies are committed, along with any newer
//     records that made a copy unnecessary.
//  3. It commits a control record that says how far the log has been copied.
//  4. After a grace period for slow readers, the segment is trimmed. If it
//     belongs to an ancestor, every range that shares it must agree first (K5).
//
// It stops at the first segment that compact-after or a reader holds.
//
// The driver calls Next in a loop with the lock held, and performs each Step without it. The compaction fails
// with ErrInterrupted if the epoch changes, the range stops serving or appends are rolled back.
type Compaction struct {
	r         *Leader
	epoch     ident.Epoch
	rollbacks int
	// through is the location after which no segment is compacted. It is never beyond the start of the segment that
	// was open when the compaction started.
	through keyindex.Place
	// holds is the part of the log that readers need, which is neither copied nor trimmed.
	holds Holds
	// The from field is the segment being compacted, and the at field is the next offset to read from it.
	from keyindex.Extent
	at   ident.Offset
	// until is the offset up to which the log must be committed before the compaction moves on to the next
	// segment.
	until ident.Offset
	// held is set if the compaction's last attempt to delete old segments removed nothing, because other ranges
	// still needed them. It is cleared when compaction of the next segment starts.
	held   bool
	copies batch.Builder
	// late is for fault injection: with ruleKeyCopy disabled, it delays compacted records by one step, so they
	// may be stale when appended.
	late      []byte
	lateCount int
}

// Compact starts a compaction that stops after the segments of the given range, which is this range or one of
// its ancestors.
func (r *Leader) Compact(last ident.RangeID) *Compaction {
	return r.CompactThrough(keyindex.Place{Range: last, Offset: math.MaxInt64})
}

// CompactThrough starts a compaction of the sealed segments that end at or before a location. If that is zero, it copies
// nothing and only trims segments that are no longer needed.
func (r *Leader) CompactThrough(end keyindex.Place) *Compaction {
	if open, _, _ := r.log.Committed(); end.Range == r.cfg.Range {
		end.Offset = min(end.Offset, open.Base)
	}
	return &Compaction{r: r, epoch: r.log.Epoch(), rollbacks: r.rollbacks, through: end}
}

// SetHolds tells the compaction which segments readers need. It applies from the next segment on.
func (c *Compaction) SetHolds(h Holds) { c.holds = h }

// covers reports whether the compaction may copy a segment.
func (c *Compaction) covers(e *keyindex.Extent) bool {
	return (e.Range < c.through.Range || e.Range == c.through.Range && e.End <= c.through.Offset) &&
		slices.Contains(c.r.released(c.r.keys.Extents(), c.holds), *e)
}

// Step is the next action that the driver of a compaction must perform.
type Step struct {
	Do StepKind
	// Range is the range whose log the step applies to. In a Copy step the driver reads the offsets [From, To),
	// and in a Trim step it deletes the segments before the offset To.
	Range    ident.RangeID
	From, To ident.Offset
	// Base is the first offset of the segment to read.
	Base ident.Offset
}

// StepKind is the type of a Step.
type StepKind uint8

const (
	// Finished means that the compaction is complete.
	Finished StepKind = iota
	// Again asks the driver to release the lock briefly and call Next again.
	Again
	// Commit asks the driver to wait until everything appended so far is committed; see Leader.OnceCommitted.
	Commit
	// Copy asks the driver to read batches of a sealed segment and pass them to Compaction.Copy.
	Copy
	// Trim asks the driver to trim sealed segments if all ranges that share them agree, and then to call
	// Compaction.Trimmed.
	Trim
)

// interrupted reports whether the range has changed so that the compaction must stop.
func (c *Compaction) interrupted() bool { return c.r.changedSince(c.epoch, c.rollbacks) }

// changedSince reports whether the range has stopped serving keys, or has another epoch or number of rollbacks.
func (r *Leader) changedSince(epoch ident.Epoch, rollbacks int) bool {
	return r.ended != nil || r.keys == nil || !r.Serves() || r.log.Epoch() != epoch || r.rollbacks != rollbacks
}

// Next returns the next step, or ErrInterrupted.
func (c *Compaction) Next() (Step, error) {
	r := c.r
	if c.interrupted() {
		return Step{}, ErrInterrupted
	}
	if c.at < c.from.End && c.needsMore() {
		return Step{Do: Copy, Range: c.from.Range, Base: c.from.Base, From: c.at, To: c.from.End}, nil
	}
	if _, tail, _ := r.log.Committed(); tail.End < c.until {
		return Step{Do: Commit}, nil
	}
	r.keys.Forget(r.cfg.Env.Topic())
	if r.keys.Sweep(sweepLeaves) {
		return Step{Do: Again}, nil
	}
	if rec, due := r.keys.EmptiedRecord(); due {
		// Append a control record that states up to which offset compaction has copied the live records. The
		// old segments may be deleted only after that record commits (K5).
		b := batch.NewBuilder(batch.Options{Kind: batch.Control})
		rec.Time = r.LogTime()
		if err := b.Add(&rec); err != nil {
			return Step{}, err
		}
		if err := r.AppendInternal(b.Finish(), 1, func(error) {}); err != nil {
			return Step{}, err
		}
		c.until = r.end
		return Step{Do: Commit}, nil
	}
	if free := r.pastGrace(r.released(r.free(), c.holds)); len(free) > 0 && !c.held {
		last := &free[len(free)-1]
		return Step{Do: Trim, Range: last.Range, To: last.End}, nil
	}
	e, ok := r.keys.Oldest()
	if !ok || !c.covers(&e) {
		return Step{}, nil
	}
	if e.Range == c.from.Range && e.Base == c.from.Base {
		return Step{}, fmt.Errorf("segment at offset %d of range %v still has %d live keys after compaction", e.Base, e.Range, e.Keys)
	}
	c.from, c.at, c.held = e, e.Base, false
	return Step{Do: Copy, Range: e.Range, Base: e.Base, From: e.Base, To: e.End}, nil
}

// needsMore reports whether the segment being compacted still holds a live key. If not, the rest of the segment
// is skipped. This is common for counters, where copying the first few batches often moves every key.
func (c *Compaction) needsMore() bool {
	return slices.ContainsFunc(c.r.keys.Extents(), func(e keyindex.Extent) bool {
		return e.Range == c.from.Range && e.Base == c.from.Base && e.Keys > 0
	})
}

// Trimmed tells the compaction whether a Trim step removed any segment.
func (c *Compaction) Trimmed(some bool) { c.held = !some }

// Copy appends one batch with the records of the given old batches that are still live, and returns the old
// batches that it has not finished. Checking liveness and appending happen in one call, because a write in
// between would be overwritten by a stale copy (K2).
//
// The boolean result reports whether there was anything to copy. If so, and there is no error, the done
// callback is called when the batch is committed or has failed.
func (c *Compaction) Copy(left []keyindex.Source, done func(error)) (rest []keyindex.Source, some bool, err error) {
	r := c.r
	if c.interrupted() {
		return nil, false, ErrInterrupted
	}
	c.copies.Reset(batch.Options{Kind: batch.Restated, Compression: left[0].Compression()})
	for len(left) > 0 {
		more, err := r.keys.rewriteLive(&left[0], &c.copies, CopyBytes)
		if err != nil {
			return nil, false, err
		}
		if more {
			break
		}
		c.at = left[0].End()
		left = left[1:]
	}
	if n := c.copies.Count(); n > 0 {
		b := c.copies.Finish()
		if r.breaks(ruleKeyCopy) {
			b, n, c.late, c.lateCount = c.late, c.lateCount, bytes.Clone(b), n
		}
		if n > 0 {
			some = true
			err = r.AppendInternal(b, n, done)
		}
	}
	// Some records were not copied because newer ones replace them. Those newer records must be committed
	// before the segment is trimmed.
	c.until = r.end
	return left, some, err
}

// free returns the segments that the range no longer needs.
func (r *Leader) free() []keyindex.Extent {
	if !r.breaks(ruleKeyOrder) {
		return r.keys.Trimmable()
	}
	var own []keyindex.Extent
	for _, e := range r.keys.Extents() {
		if e.Range == r.cfg.Range && (e.Keys > 0 || e.End == e.Base) {
			break
		}
		if e.Range == r.cfg.Range {
			own = append(own, e)
		}
	}
	return own
}

// FreeOf returns the offset below which this range no longer needs the log of the given ancestor range.
func (r *Leader) FreeOf(id ident.RangeID) (to ident.Offset) {
	r.keys.Forget(r.cfg.Env.Topic())
	if !slices.ContainsFunc(r.keys.Extents(), func(e keyindex.Extent) bool { return e.Range == id }) {
		return math.MaxInt64
	}
	for _, e := range r.keys.Trimmable() {
		if e.Range == id {
			to = e.End
		}
	}
	return to
}

// Sharers returns the other active ranges that descend from the given range, and so may still need its log.
// Each of their leaders must agree before that log is trimmed (K5). A descendant records its agreement in its
// own log, so the agreement survives failovers and also binds its future children.
func (r *Leader) Sharers(t *catalog.Topic, id ident.RangeID) (list []ident.RangeID) {
	if id == r.cfg.Range || r.breaks(ruleKeySharers) {
		return nil
	}
	for _, cr := range t.Ranges {
		if !cr.Sealed() && cr.ID != r.cfg.Range &&
			slices.ContainsFunc(t.Lineage(cr), func(in *catalog.Range) bool { return in.ID == id }) {
			list = append(list, cr.ID)
		}
	}
	return list
}
