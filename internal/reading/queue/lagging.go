package queue

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/ident"
	"github.com/quirelog/quire/internal/keyspace"
	"github.com/quirelog/quire/internal/lineage"
)

// A key of an ordered queue may have a long backlog behind a record that somebody works on. That would
// fill the window with records that wait, and nothing could be handed out of the keys behind it. So only
// a few records of a key are taken in: the cursor stays before the next one in the position of that key,
// which lags, and goes on in all others. The key is read on when few of its records are left.

// mostLagging bounds how many keys may lag: each takes a place in the cursor.
const mostLagging = 500

// line are the open records of a key.
type line struct {
	last *record
	n    int
}

// longest is how many records of a key may be in line: fewer where others have filled the window.
func (s *State) longest() int { return max(min(s.Room()/10, s.MaxLine), 1) }

// leaves says whether a record is left for later, and adds it to those where keys lag from now on if it is
// the first one of its key.
func (s *State) leaves(t *Taken, at map[uint64]lineage.Place) bool {
	if _, lags := at[t.Key]; lags {
		return true
	}
	full := len(s.lagging)+len(at) >= mostLagging && !s.lagging[ident.Position(t.Key)]
	if s.MaxLine == 0 || !s.Ordered || full || s.lines[t.Key].n < s.longest() {
		return false
	}
	at[t.Key] = lineage.Place{Range: t.Place.Range, Epoch: t.Epoch, Offset: t.Place.Offset, Hidden: t.Hidden}
	return true
}

// lag has the cursor stay at places in the positions of their keys.
func (s *State) lag(at map[uint64]lineage.Place) {
	if len(at) == 0 {
		return
	}
	stay, next := lineage.Cursor{Topic: s.cursor.Topic}, ident.Position(0)
	for _, key := range slices.Sorted(maps.Keys(at)) {
		p := ident.Position(key)
		if next < p {
			stay.Entries = append(stay.Entries, lineage.Entry{KeyRange: keyspace.KeyRange{First: next, Last: p - 1}})
		}
		stay.Entries = append(stay.Entries, lineage.Entry{KeyRange: only(p), Place: at[key]})
		next = p + 1
		s.lagging[p] = true
	}
	if next > 0 {
		stay.Entries = append(stay.Entries, lineage.Entry{KeyRange: keyspace.KeyRange{First: next, Last: keyspace.Full().Last}})
	}
	s.cursor = s.cursor.With(stay)
}

// countLeft counts the records of keys that lag, as far as the cursor has passed them in a reading. That is
// exact as long as no range ends.
func (s *State) countLeft(read *Reading, share bool, left int) {
	taken := uint64(len(read.Records) - left)
	switch {
	case len(s.lagging) == 0:
		s.left, s.unsure = 0, false
	case share && s.fed:
		s.left -= min(s.left, s.behind(read.Records))
	case share:
		before, all := passed(s.from, read.Start)
		behind, too := passed(read.Start, read.Next)
		known := taken + read.Lost // which are counted already
		s.left += max(before+behind, known) - known
		s.unsure = s.unsure || !all || !too
	default:
		s.left, s.unsure = uint64(left), false
	}
}

// behind is how many of the records that were taken in lie before the place where the queue is in the keys that
// do not lag: a key that lags may be read beyond that.
func (s *State) behind(read []Taken) (n uint64) {
	others, newest := map[ident.RangeID]ident.Offset{}, ident.RangeID(0)
	for i := range s.cursor.Entries {
		e := &s.cursor.Entries[i]
		if e.KeyRange.First == e.KeyRange.Last && s.lagging[e.KeyRange.First] {
			continue
		}
		if at, ok := others[e.Place.Range]; !ok || e.Place.Offset < at {
			others[e.Place.Range] = e.Place.Offset
		}
		newest = max(newest, e.Place.Range)
	}
	for i := range read {
		p := read[i].Place
		at, here := others[p.Range]
		if s.Has(p) && (here && p.Offset < at || !here && p.Range < newest) {
			n++
		}
	}
	return n
}

// Lost says how many records the queue has missed where n had left the log before it was read last, or where
// that is not known, up to n. Then these are, of keys that lag, no more than were left for later: the others
// there were taken in before, or will be missed by the other keys' reader.
func (s *State) Lost(n uint64, known bool) uint64 {
	if s.fed && !known && !s.unsure {
		n = min(n, s.left)
		s.left -= n
	}
	if s.IsCut() && !known && n > 0 { // each part is told of all of them
		n = max(s.share(n), 1)
	}
	return n
}

// passed is how many records of users lie between two cursors of a reader. These are not all if a range has
// ended there.
func passed(from, to lineage.Cursor) (n uint64, all bool) {
	least := func(c lineage.Cursor) map[ident.RangeID]uint64 {
		users := map[ident.RangeID]uint64{}
		for i := range c.Entries {
			at := &c.Entries[i].Place
			if before, ok := users[at.Range]; at.Range > 0 && (!ok || at.Users() < before) {
				users[at.Range] = at.Users()
			}
		}
		return users
	}
	end := least(to)
	all = true
	for id, before := range least(from) {
		now, there := end[id]
		n += max(now, before) - before
		all = all && there
	}
	return n, all
}

// Ahead is where the queue is in the keys that do not lag, and how many records of the others are not
// taken in, about. A part cannot tell those from the records of other parts, and gives its whole cursor.
func (s *State) Ahead() (lineage.Cursor, uint64) {
	if len(s.lagging) == 0 || s.IsCut() {
		return s.cursor, 0
	}
	return s.cursor.Share(s.others()), s.left
}

// only is the key range of one position.
func only(p ident.Position) keyspace.KeyRange { return keyspace.KeyRange{First: p, Last: p} }

// HasLaggingKeys reports whether any key has records that were left in the log for later.
func (s *State) HasLaggingKeys() bool { return len(s.lagging) > 0 }

// Hungry says whether there are keys that lag and of which few records are left.
func (s *State) Hungry() bool {
	for p := range s.lagging {
		if s.lines[uint64(p)].n <= s.longest()/2 {
			return true
		}
	}
	return false
}

// OthersDue says whether it is the turn of the keys that do not lag: those that do were read last, and fewer than
// n records of the others are open. Without it they would wait as long as a key that lags has any record.
func (s *State) OthersDue(n int) bool {
	if !s.fed {
		return false
	}
	for p := range s.lagging {
		n += s.lines[uint64(p)].n
	}
	return s.Open() < n
}

// hungry are their positions.
func (s *State) hungry() (keyRanges []keyspace.KeyRange) {
	few := s.longest() / 2
	for _, p := range slices.Sorted(maps.Keys(s.lagging)) {
		if s.lines[uint64(p)].n <= few {
			keyRanges = append(keyRanges, only(p))
		}
	}
	return keyRanges
}

// others are the positions of the keys that do not lag.
func (s *State) others() (keyRanges []keyspace.KeyRange) {
	left := keyspace.Full()
	for _, p := range slices.Sorted(maps.Keys(s.lagging)) {
		if left.First < p {
			keyRanges = append(keyRanges, keyspace.KeyRange{First: left.First, Last: p - 1})
		}
		if p == left.Last {
			return keyRanges
		}
		left.First = p + 1
	}
	return append(keyRanges, left)
}

// ReadFrom is the cursor from which to read next. Keys that lag are read by themselves, when few of their
// records are left. The others are read on only if that is wanted, or no key lags: there may be much to pass
// over. Without either there is nothing to read now, and ok is false.
func (s *State) ReadFrom(others bool) (at lineage.Cursor, lagging, ok bool) {
	if len(s.lagging) == 0 {
		s.fed = false
		return s.cursor, false, true
	}
	hungry := s.hungry()
	if s.fed = len(hungry) > 0 && !(others && s.fed); s.fed { // in turn, if both are to be read
		return s.cursor.Share(hungry), true, true
	}
	s.from = s.cursor.Share(s.others())
	return s.from, false, others
}

// caughtUp says that keys lag no more which were read by themselves, and have come to the end.
func (s *State) caughtUp(read lineage.Cursor) {
	for _, b := range read.KeyRanges() {
		maps.DeleteFunc(s.lagging, func(p ident.Position, _ bool) bool { return b.Contains(p) })
	}
}

// findLagging finds the keys that lag in the cursor of a queue that was stored.
func (s *State) findLagging() {
	for i := range s.cursor.Entries {
		if b := s.cursor.Entries[i].KeyRange; s.Ordered && b.First == b.Last {
			s.lagging[b.First] = true
		}
	}
}
