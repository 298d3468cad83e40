package queue

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// In an ordered queue, one key can have a long backlog behind a record that is being processed. Loading that
// backlog would use up the queue's limit of records in memory and starve all other keys. The queue therefore
// loads only a limited number of records per key. At the limit the key becomes a lagging key: the cursor gets a
// separate entry for the key's position, which stays before the first skipped record while the rest of the cursor
// advances. When the key is running out of records in memory, more are loaded by a read of that key alone.

// maxLaggingKeys limits the number of keys whose backlog is left in the log for a later read, because each one
// adds entries to the cursor.
const maxLaggingKeys = 500

// keyChain is the linked list of one key's unacknowledged records. It holds the last record and the length of
// the list.
type keyChain struct {
	last *record
	n    int
	// recheckAt is when the job on disk that holds the key is due; see keyGate.
	recheckAt ident.Timestamp
}

// keyLimit returns how many unacknowledged records of one key the queue may hold in memory. The limit shrinks
// as the queue fills up.
func (s *State) keyLimit() int { return max(min(s.FreeSlots()/10, s.MaxPerKey), 1) }

// firstDeferred is the first record at one position that a read has left in the log.
type firstDeferred struct {
	key   uint64
	place cursors.Place
}

// lags reports whether the key at a position has a backlog in the log.
func (s *State) lags(p ident.Position) bool {
	_, ok := s.lagging[p]
	return ok
}

// identifyLagging sets the hash of the key at a position, if that key lags. A stored cursor has only the position.
func (s *State) identifyLagging(p ident.Position, key uint64) {
	if s.lags(p) {
		s.lagging[p] = key
	}
}

// deferRecord reports whether a record must be left in the log for a later read, because its key already has
// too many unacknowledged records in memory. If it is the first such record of its key, its location is added
// to the given map.
func (s *State) deferRecord(t *FetchedRecord, at map[ident.Position]firstDeferred) bool {
	if !s.Ordered {
		return false
	}
	p := s.position(t.Place, t.Key)
	if _, lags := at[p]; lags {
		return true
	}
	s.identifyLagging(p, t.Key)
	full := len(s.lagging)+len(at) >= maxLaggingKeys && !s.lags(p)
	if s.MaxPerKey == 0 || full || s.Schedule.keyLoad(t.Key) < s.keyLimit() {
		return false
	}
	at[p] = firstDeferred{t.Key, cursors.Place{Range: t.Place.Range, Epoch: t.Epoch, Offset: t.Place.Offset, Hidden: t.Hidden}}
	return true
}

// markLagging marks the given keys as having a backlog in the log, and moves their cursor entries back to their
// first deferred records.
func (s *State) markLagging(at map[ident.Position]firstDeferred) {
	if len(at) == 0 {
		return
	}
	stay, next := cursors.Cursor{Topic: s.cursor.Topic}, ident.Position(0)
	for _, p := range slices.Sorted(maps.Keys(at)) {
		if next < p {
			stay.Entries = append(stay.Entries, cursors.Entry{KeyRange: keyspace.KeyRange{First: next, Last: p - 1}})
		}
		stay.Entries = append(stay.Entries, cursors.Entry{KeyRange: singlePosition(p), Place: at[p].place})
		next = p + 1
		s.lagging[p] = at[p].key
	}
	if next > 0 {
		stay.Entries = append(stay.Entries, cursors.Entry{KeyRange: keyspace.KeyRange{First: next, Last: keyspace.Full().Last}})
	}
	stay.Gaps = s.cursor.Share(stay.KeyRanges()).Gaps // a deferred record may be a copy
	s.cursor = s.cursor.With(stay)
}

// updateDeferredCount updates, after a read, the count of records that were left in the log because their keys
// have a backlog. The "share" argument is true if the read covered only some of the keys, and "left" is the
// number of records that the read skipped. The count is exact unless the queue is sharded, or a range has been
// split or merged.
func (s *State) updateDeferredCount(read *FetchResult, share bool, left int) {
	taken := uint64(len(read.Records) - left)
	switch {
	case len(s.lagging) == 0:
		s.deferred, s.deferredInexact = 0, false
	case share && s.readingLagging:
		s.deferred -= min(s.deferred, s.countCaughtUp(read.Records))
	case share:
		before, all := recordsBetween(s.othersFrom, read.Start)
		behind, too := recordsBetween(read.Start, read.Next)
		known := taken + read.Lost // these records were ingested or lost, so they are not backlog
		if s.IsSharded() {
			// The read has also passed the records of the other shards. Assume that each has as many as this one.
			passed := s.deferred + before + behind
			s.deferred = passed - min(known*uint64(s.Of), passed)
		} else {
			s.deferred += max(before+behind, known) - known
		}
		s.deferredInexact = s.deferredInexact || !all || !too
	default:
		s.deferred, s.deferredInexact = uint64(left), false
	}
}

// countCaughtUp returns how many of the records just read had been skipped by an earlier read because their
// keys had a backlog. They are the records that lie before the read position of the keys without a backlog. A
// read of a backlog can also return newer records, which are not counted.
func (s *State) countCaughtUp(read []FetchedRecord) (n uint64) {
	others := s.othersFrontier()
	for i := range read {
		if p := read[i].Place; s.Has(p) && others.passed(p) {
			n++
		}
	}
	return n
}

// Lost returns how many of a gap's n records this queue has missed. If known is true, n is exact and is the result.
// Otherwise n is an upper bound, which Lost lowers in two cases. If the read covered only the keys that an ordered
// queue had postponed, at most their postponed records were missed. And a shard of a queue counts only its share.
func (s *State) Lost(n uint64, known bool) uint64 {
	if s.readingLagging && !known && !s.deferredInexact {
		lost := min(n, s.deferred)
		if s.deferred -= lost; s.IsSharded() { // its count is an estimate, which must not hide the loss
			return max(lost, min(n, 1))
		}
		return lost
	}
	return s.WouldLose(n, known)
}

// recordsBetween returns the number of user records between two cursors, and whether that count is complete. It
// is incomplete if a range ended between the cursors.
func recordsBetween(from, to cursors.Cursor) (n uint64, all bool) {
	least := func(c cursors.Cursor) map[ident.RangeID]uint64 {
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

// Unread describes the records that a queue has not loaded from the log.
type Unread struct {
	// From is the position after which the records are unread.
	From cursors.Cursor
	// Skipped is the number of records before From that were left in the log because their keys have a backlog.
	Skipped uint64
	// NeedsScan is set if offsets do not give the number of records after From, because keys are at different
	// positions. The records must then be read and counted.
	NeedsScan bool
}

// Unread returns the records that the queue has not loaded. The number of skipped records is unknown in a shard,
// which cannot distinguish them from the records of other shards, and after a split or merge. In those cases From
// is the whole cursor, with each lagging key at its own position.
func (s *State) Unread() Unread {
	switch {
	case s.IsSharded() || s.HasLaggingKeys() && s.deferredInexact:
		return Unread{From: s.cursor, NeedsScan: true}
	case s.HasLaggingKeys():
		return Unread{From: s.OthersCursor(), Skipped: s.deferred}
	}
	return Unread{From: s.cursor}
}

// singlePosition returns the key range that contains only p.
func singlePosition(p ident.Position) keyspace.KeyRange { return keyspace.KeyRange{First: p, Last: p} }

// singlePositions returns a key range for each position in the map, in order.
func singlePositions(keys map[ident.Position]uint64) (keyRanges []keyspace.KeyRange) {
	for _, p := range slices.Sorted(maps.Keys(keys)) {
		keyRanges = append(keyRanges, singlePosition(p))
	}
	return keyRanges
}

// HasLaggingKeys reports whether any key has records that were left in the log for later.
func (s *State) HasLaggingKeys() bool { return len(s.lagging) > 0 }

// NeedsRefill reports whether a key with a backlog in the log should be read again, because its unacknowledged
// records in memory are down to half of the per-key limit.
func (s *State) NeedsRefill() bool {
	for _, key := range s.lagging {
		if s.Schedule.keyLoad(key) <= s.keyLimit()/2 {
			return true
		}
	}
	return false
}

// OthersDue reports whether the keys without a backlog should be read next. That is so if the last read covered
// only keys with a backlog, and the others have fewer than n unacknowledged records in memory. Without this
// check they would starve for as long as any backlog lasts.
func (s *State) OthersDue(n int) bool {
	if !s.readingLagging {
		return false
	}
	for _, key := range slices.Compact(slices.Sorted(maps.Values(s.lagging))) { // a key can lag in several partitions
		n += s.keyChains[key].n
	}
	return s.Open() < n
}

// refillRanges returns the positions of the keys that have a backlog in the log and are running out of records
// in memory.
func (s *State) refillRanges() (keyRanges []keyspace.KeyRange) {
	few := s.keyLimit() / 2
	for _, p := range slices.Sorted(maps.Keys(s.lagging)) {
		if s.Schedule.keyLoad(s.lagging[p]) <= few {
			keyRanges = append(keyRanges, singlePosition(p))
		}
	}
	return keyRanges
}

// nonLaggingRanges returns key ranges that cover all keys except those with a backlog in the log.
func (s *State) nonLaggingRanges() (keyRanges []keyspace.KeyRange) {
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

// ReadFrom returns the cursor for the next read, and whether that read covers only keys whose backlog was left
// in the log. If no key has a backlog, it returns the whole cursor. Otherwise the remaining keys are read only
// if the argument is true, because that read may have to skip a long backlog. ok is false if there is nothing
// to read now.
func (s *State) ReadFrom(others bool) (at cursors.Cursor, lagging, ok bool) {
	if len(s.lagging) == 0 {
		s.readingLagging = false
		return s.cursor, false, true
	}
	hungry := s.refillRanges()
	if s.readingLagging = len(hungry) > 0 && !(others && s.readingLagging); s.readingLagging { // alternate between keys with and without a backlog
		return s.cursor.Share(hungry), true, true
	}
	s.othersFrom = s.OthersCursor()
	return s.othersFrom, false, others
}

// clearLagging records that the keys covered by a read no longer have a backlog, after that read has reached
// the end of the topic.
func (s *State) clearLagging(read cursors.Cursor) {
	for _, b := range read.KeyRanges() {
		maps.DeleteFunc(s.lagging, func(p ident.Position, _ uint64) bool { return b.Contains(p) })
	}
}

// findLagging rebuilds the set of keys that have a backlog in the log from the cursor of a loaded state. It assumes that
// each hash equals its position. If that is wrong and the key has no open record, the key seems to need a refill, which corrects it.
func (s *State) findLagging() {
	for i := range s.cursor.Entries {
		if b := s.cursor.Entries[i].KeyRange; s.Ordered && b.First == b.Last {
			s.lagging[b.First] = uint64(b.First)
		}
	}
}
