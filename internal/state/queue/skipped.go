package queue

import (
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// Skipped is a snapshot of the records that an ordered queue has left in the log because their keys lag. They lie between
// the positions of those keys and the position of all other keys.
//
// A gap in that span does not show how many of them are lost, because it also covers the finished records of other keys.
// The loss is therefore the number of skipped records minus those that the log still has.
type Skipped struct {
	// From covers only the lagging keys. It has no entries if there are none.
	From cursors.Cursor

	others  frontier
	records uint64
	// inexact is set if records is an estimate, as in a shard, or after a range has been split or merged.
	inexact bool
}

// SkippedLoss is the part of Skipped that has been removed from the log.
type SkippedLoss struct {
	Records   uint64
	Estimated bool
}

// Skipped returns the records that the queue has left in the log.
func (s *State) Skipped() Skipped {
	if !s.HasLaggingKeys() {
		return Skipped{}
	}
	from := s.cursor.Share(singlePositions(s.lagging))
	return Skipped{From: from, others: s.othersFrontier(), records: s.deferred, inexact: s.deferredInexact || s.IsSharded()}
}

// OthersCursor returns the queue's cursor without its lagging keys.
func (s *State) OthersCursor() cursors.Cursor {
	if !s.HasLaggingKeys() {
		return s.cursor
	}
	return s.cursor.Share(s.nonLaggingRanges())
}

// Contains reports whether a record of a lagging key has been skipped, given that it is after From.
func (k *Skipped) Contains(p keyindex.Place) bool { return k.others.passed(p) }

// Starts returns, for each range in which skipped records may follow the cursor, the earliest such location. The cursor
// must be From, or the result of reading on from there.
func (k *Skipped) Starts(c cursors.Cursor) (starts []keyindex.Place) {
	for i := range c.Entries {
		e := &c.Entries[i]
		p := keyindex.Place{Range: e.Place.Range, Offset: e.Place.Offset}
		if e.Unassigned() || !k.Contains(p) {
			continue
		}
		if j := slices.IndexFunc(starts, func(o keyindex.Place) bool { return o.Range == p.Range }); j >= 0 {
			starts[j].Offset = min(starts[j].Offset, p.Offset)
		} else {
			starts = append(starts, p)
		}
	}
	return starts
}

// Loss returns the loss after a gap of the given size at From, which is 0 if the size is unknown. left is the number of
// skipped records that were found after the gap, and complete is set if that search has reached their end.
func (k *Skipped) Loss(gap, left uint64, complete bool) SkippedLoss {
	n := k.records - min(left, k.records)
	if gap > 0 {
		n = min(n, gap)
	}
	if k.inexact {
		n = max(n, 1) // an estimate must not hide the loss
	}
	return SkippedLoss{Records: n, Estimated: k.inexact || !complete}
}

// DropSkipped moves the lagging keys of the snapshot k to next, past the given number of lost records. It returns false and
// changes nothing if a lagging key has moved since the snapshot.
func (s *State) DropSkipped(k *Skipped, next cursors.Cursor, lost uint64) bool {
	if !slices.Equal(s.Skipped().From.Entries, k.From.Entries) {
		return false
	}
	s.cursor, s.deferred = s.cursor.With(next), s.deferred-min(lost, s.deferred)
	s.Pin()
	return true
}

// DropSkipped counts the skipped records that the log no longer has as missed.
func (c *Census) DropSkipped(lost SkippedLoss) {
	c.Held, c.Unnoticed = c.Held-min(lost.Records, c.Behind.Skipped), c.Unnoticed+lost.Records
	if c.OmitsHeldKeys { // they have been counted as blocked
		c.Blocked -= min(lost.Records, c.Blocked)
	}
	c.Unread.Skipped -= min(lost.Records, c.Unread.Skipped)
	c.Estimated = c.Estimated || lost.Estimated
}

// frontier is the read position of the keys without a backlog.
type frontier struct {
	offsets map[ident.RangeID]ident.Offset
	newest  ident.RangeID
}

func (s *State) othersFrontier() frontier {
	f := frontier{offsets: map[ident.RangeID]ident.Offset{}}
	for i := range s.cursor.Entries {
		e := &s.cursor.Entries[i]
		if e.KeyRange.First == e.KeyRange.Last && s.lags(e.KeyRange.First) {
			continue
		}
		if at, ok := f.offsets[e.Place.Range]; !ok || e.Place.Offset < at {
			f.offsets[e.Place.Range] = e.Place.Offset
		}
		f.newest = max(f.newest, e.Place.Range)
	}
	return f
}

// passed reports whether p is before the frontier.
func (f frontier) passed(p keyindex.Place) bool {
	if at, ok := f.offsets[p.Range]; ok {
		return p.Offset < at
	}
	return p.Range < f.newest
}
