package leader

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/batch"
	"github.com/quirelog/quire/internal/catalog"
	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/reading/keytable"
)

// The log of a cache or a counter is compacted by the leader of its range: what is still needed
// of the oldest segments is appended again, and then they leave the log.

const (
	// leastDead is how many dead bytes there are at least before a range is compacted; less
	// if its segments are smaller.
	leastDead = 16 << 20
	// CopyBytes is about how much is copied under one hold of the lock by default.
	CopyBytes = 64 << 10
	// sweepLeaves is how many leaves of the index are swept under one hold of the lock.
	sweepLeaves = 16
)

// ErrInterrupted ends a compaction that another leader, or the next one, goes on with.
var ErrInterrupted = errors.New("the range has changed while it was compacted")

// Usage is how many bytes the log of a range has, those of the ranges that it continues
// among them, and what they are worth.
type Usage struct {
	All, Live uint64
	// openAll and openLive are those of the open segment alone.
	openAll, openLive uint64
	// emptied are those that compaction has been through. They wait for readers, or for other ranges.
	emptied uint64
}

// Dead is what the index does not need.
func (u *Usage) Dead() uint64 { return u.All - min(u.All, u.Live) }

// OpenDead is what it does not need of the open segment.
func (u *Usage) OpenDead() uint64 { return u.openAll - min(u.openAll, u.openLive) }

// Usage looks at the extents of the log.
func (x *KeyIndex) Usage() (u Usage) {
	for _, e := range x.Extents() {
		u.All += e.Bytes
		u.Live += e.Live
		u.openAll, u.openLive = e.Bytes, e.Live // the last one stays
		if e.Emptied {
			u.emptied += e.Bytes
		}
	}
	return u
}

// Upkeep is what the log of a cache or a counter needs.
type Upkeep uint8

const (
	// NoUpkeep: nothing.
	NoUpkeep Upkeep = iota
	// SweepKeys: the index still has keys that are another range's since a split, or have left
	// the log.
	SweepKeys
	// Grace: nothing yet, but there are segments that go when their grace period is over.
	Grace
	// LetGo: there are segments that nothing is needed of.
	LetGo
	// Compact: the log has more dead bytes than live ones.
	Compact
	// CompactOpen: so it has, and many of them are in the open segment, which is rolled first.
	CompactOpen
)

// Upkeep says what is to be done next about the range's log.
func (r *Range) Upkeep(t *catalog.Topic) Upkeep {
	if r.keys == nil || !r.open {
		return NoUpkeep
	}
	r.keys.Forget(t)
	if r.keys.Sweep(sweepLeaves) {
		return SweepKeys
	}
	now := r.keys.Usage()
	least := worthCompacting(t) + r.snapshotAllowance()
	switch dead := now.Dead() - min(now.Dead(), now.emptied); {
	case dead >= least && dead > now.Live && now.OpenDead() >= least:
		return CompactOpen
	case dead >= least && dead > now.Live:
		return Compact
	case len(r.pastGrace(r.keys.Free())) > 0:
		return LetGo
	case len(r.keys.Free()) > 0:
		return Grace
	}
	return NoUpkeep
}

// worthCompacting is how many dead bytes a range of a topic has at least before it is compacted.
func worthCompacting(t *catalog.Topic) uint64 { return min(t.Settings.SegmentBytes, leastDead) }

// Sweep lets go of some keys that are not the range's any more. It says whether there are more.
func (r *Range) Sweep() bool { return r.keys != nil && r.keys.Sweep(sweepLeaves) }

// Compaction empties the sealed segments of a range and of those that it continues, oldest first,
// and has each leave the log when nobody needs anything of it. The driver asks Next what is to
// be done, and does it without the lock. It ends with ErrInterrupted when the range has another
// leader or has lost something that was appended.
type Compaction struct {
	r        *Range
	epoch    ident.Epoch
	discards int
	// last is the last range whose segments are emptied, and end where the open segment began.
	last ident.RangeID
	end  ident.Offset
	// from is the segment that is emptied, at how far it was read.
	from keytable.Extent
	at   ident.Offset
	// until is how far the log has to be committed before anything else is done.
	until ident.Offset
	// held: other ranges need what could go, as far as was asked since a segment was emptied last.
	held   bool
	copies batch.Builder
	// late are copies that are appended with the next ones, which K2 forbids.
	late      []byte
	lateCount int
}

// Compact begins a compaction through the segments of a range, which this one continues or is. With
// no range nothing is copied, and only what is free goes.
func (r *Range) Compact(last ident.RangeID) *Compaction {
	open, _, _ := r.log.Committed()
	return &Compaction{r: r, epoch: r.log.Epoch(), discards: r.discards, last: last, end: open.Base}
}

// Step is what a compaction wants done next.
type Step struct {
	Do StepKind
	// Range and From say what is to be read, up to To, or what is to leave the log before To.
	Range    ident.RangeID
	From, To ident.Offset
	// Segment is the extent's, which Range and Base name.
	Base ident.Offset
}

// StepKind says what a Step is.
type StepKind uint8

const (
	// Finished: there is nothing left to do.
	Finished StepKind = iota
	// Again: Next is to be asked again, after others had the lock.
	Again
	// Commit: all that is appended is to be committed first, see OnceCommitted.
	Commit
	// Copy: batches of a sealed segment are to be read, and given to Copy.
	Copy
	// Trim: sealed segments may leave the log, if all ranges that continue theirs agree; Trimmed
	// says whether they did.
	Trim
)

// Interrupted says whether the compaction cannot go on.
func (c *Compaction) Interrupted() bool {
	r := c.r
	return r.ended != nil || r.keys == nil || !r.Serves() || r.log.Epoch() != c.epoch || r.discards != c.discards
}

// Next says what is to be done next.
func (c *Compaction) Next() (Step, error) {
	r := c.r
	if c.Interrupted() {
		return Step{}, ErrInterrupted
	}
	if c.at < c.from.End && c.needsMore() {
		return Step{Do: Copy, Range: c.from.Range, Base: c.from.Base, From: c.at, To: c.from.End}, nil
	}
	if _, tail, _ := r.log.Committed(); tail.End < c.until {
		return Step{Do: Commit}, nil
	}
	r.keys.Forget(r.cfg.World.Topic())
	if r.keys.Sweep(sweepLeaves) {
		return Step{Do: Again}, nil
	}
	if rec, due := r.keys.Emptied(); due {
		// It says how far the log was copied (K5).
		b := batch.NewBuilder(batch.Options{Kind: batch.Control})
		rec.Time = r.now()
		if err := b.Add(&rec); err != nil {
			return Step{}, err
		}
		if err := r.AppendOwn(b.Finish(), 1, func(error) {}); err != nil {
			return Step{}, err
		}
		c.until = r.end
		return Step{Do: Commit}, nil
	}
	if free := r.pastGrace(r.free()); len(free) > 0 && !c.held {
		last := &free[len(free)-1]
		return Step{Do: Trim, Range: last.Range, To: last.End}, nil
	}
	e, ok := r.keys.Oldest()
	if !ok || e.Range > c.last || e.Range == r.cfg.Range && e.Base >= c.end {
		return Step{}, nil
	}
	if e.Range == c.from.Range && e.Base == c.from.Base {
		return Step{}, fmt.Errorf("segment at %d of range %v keeps %d keys", e.Base, e.Range, e.Keys)
	}
	c.from, c.at, c.held = e, e.Base, false
	return Step{Do: Copy, Range: e.Range, Base: e.Base, From: e.Base, To: e.End}, nil
}

// needsMore says whether a key still stands in the segment that is emptied. If none does, the rest of it is not read: all that
// counters need of a segment is often at its beginning.
func (c *Compaction) needsMore() bool {
	return slices.ContainsFunc(c.r.keys.Extents(), func(e keytable.Extent) bool {
		return e.Range == c.from.Range && e.Base == c.from.Base && e.Keys > 0
	})
}

// Trimmed says what became of a Trim.
func (c *Compaction) Trimmed(some bool) { c.held = !some }

// Copy appends one batch of copies of what is still needed of batches, and gives those that are
// left. The copies are the truth as of now: nothing may be appended before them (K2). Done is
// called when they are committed, or not known to be; it is not if there are none.
func (c *Compaction) Copy(left []keytable.Source, done func(error)) (rest []keytable.Source, some bool, err error) {
	r := c.r
	if c.Interrupted() {
		return nil, false, ErrInterrupted
	}
	c.copies.Reset(batch.Options{Kind: batch.Restated, Compression: left[0].Compression()})
	for len(left) > 0 {
		more, err := r.keys.restate(&left[0], &c.copies, cmp.Or(r.cfg.PieceBytes, CopyBytes))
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
			err = r.AppendOwn(b, n, done)
		}
	}
	// Others were not copied because of newer records, which have to be committed as well.
	c.until = r.end
	return left, some, err
}

// free are the segments that the range needs no more.
func (r *Range) free() []keytable.Extent {
	if !r.breaks(ruleKeyOrder) {
		return r.keys.Free()
	}
	var own []keytable.Extent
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

// FreeOf is the offset up to which a range that this one continues is not needed.
func (r *Range) FreeOf(id ident.RangeID) (to ident.Offset) {
	r.keys.Forget(r.cfg.World.Topic())
	if !slices.ContainsFunc(r.keys.Extents(), func(e keytable.Extent) bool { return e.Range == id }) {
		return math.MaxInt64
	}
	for _, e := range r.keys.Free() {
		if e.Range == id {
			to = e.End
		}
	}
	return to
}

// Sharers are the other ranges that continue one: their leaders have to agree before segments of
// it leave the log (K5). What one has said once stays true, also of those that continue it later:
// its word is in its log.
func (r *Range) Sharers(t *catalog.Topic, id ident.RangeID) (list []ident.RangeID) {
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
