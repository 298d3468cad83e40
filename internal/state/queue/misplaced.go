package queue

import (
	"maps"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// A released version put the cursor entry of a lagging key at the key's hash, even if the entry's partition did not contain
// that hash. No read accepts such an entry. Meanwhile the cursor advanced at the key's true position, and each read that skipped
// more of the key's records overwrote the entry, also with a place in another partition. The state therefore does not show
// where the skipped records begin. The repair reads the key again from the start, which repeats its finished jobs and loses none.

// maxRewoundPositions limits the cursor entries that a repair adds for the partitions that no misplaced entry names.
const maxRewoundPositions = 4096

// rewind tracks a repair, so that it can be reported while it repeats jobs. It is not stored.
type rewind struct {
	keys int
	// read is true once the keys have been read to the end, and lastSeq is the last record at that time.
	read    bool
	lastSeq uint64
}

// misplacedEntries returns the cursor entries of single positions that lie outside their ranges.
func (s *State) misplacedEntries() (found []cursors.Entry) {
	for _, e := range s.cursor.Entries {
		if e.KeyRange.First != e.KeyRange.Last || s.topic == nil {
			continue
		}
		if keyRange, ok := s.topic.KeyRangeOf(e.Place.Range); ok && !keyRange.Contains(e.KeyRange.First) {
			found = append(found, e)
		}
	}
	return found
}

// HasMisplacedKeys reports whether a state that was just loaded needs RewindMisplacedKeys.
func (s *State) HasMisplacedKeys() bool { return len(s.misplacedEntries()) > 0 }

// RewindMisplacedKeys moves the keys with misplaced cursor entries back to start, the cursor before the topic's first record,
// and returns their number.
func (s *State) RewindMisplacedKeys(start cursors.Cursor) int {
	misplaced, rewound := s.misplacedEntries(), map[ident.Position]uint64{}
	for _, e := range misplaced {
		hash := e.KeyRange.First
		// The hash is the key's position in one partition, where the entry has displaced the true one.
		positions := []ident.Position{hash}
		for i := 0; i < len(start.Entries) && len(misplaced)*len(start.Entries) <= maxRewoundPositions; i++ {
			positions = append(positions, keyspace.Place(start.Entries[i].KeyRange, hash))
		}
		for _, p := range positions {
			if s.owns(p) {
				rewound[p] = uint64(hash)
			}
		}
		// If the queue has been sharded since, this position may belong to a shard that knows nothing of the skipped records.
		// This one then borrows it; see returnBorrowed.
		keyRange, _ := s.topic.KeyRangeOf(e.Place.Range)
		rewound[keyspace.Place(keyRange, hash)] = uint64(hash)
		delete(s.lagging, hash)
	}
	if s.IsSharded() {
		s.cursor = s.cursor.Share(s.keyRanges())
	}
	s.cursor = s.cursor.With(start.Share(singlePositions(rewound)))
	s.rewind = rewind{keys: len(misplaced)}
	if !s.Ordered {
		return len(misplaced)
	}
	maps.Copy(s.lagging, rewound)
	s.deferredInexact = true
	for r := s.last; r != nil; r = r.prev {
		// These records would overtake the skipped ones, and are read again.
		if _, ok := rewound[s.position(r.place, r.key)]; ok && r.untouched() && r.from == nil {
			s.Forget(r.place)
		}
	}
	return len(misplaced)
}

// noteRewindRead ends the reading of rewound keys if no key lags. The caller has just read to the end of the topic.
func (s *State) noteRewindRead() {
	if s.rewind.keys > 0 && !s.rewind.read && !s.HasLaggingKeys() {
		s.rewind.read, s.rewind.lastSeq = true, s.lastSeq
	}
}

// rewoundKeys returns the result of RewindMisplacedKeys until the repeated jobs are finished, and then 0.
func (s *State) rewoundKeys() int {
	if s.rewind.read && (s.first == nil || s.first.seq > s.rewind.lastSeq) {
		return 0
	}
	return s.rewind.keys
}

// owns reports whether the position belongs to this queue or shard.
func (l *Layout) owns(p ident.Position) bool { return !l.IsSharded() || l.keyRanges()[0].Contains(p) }

// returnBorrowed removes the positions of other shards from the cursor, unless they lag. The caller has just read all others to
// the end of the topic.
func (s *State) returnBorrowed(read cursors.Cursor) {
	if !s.IsSharded() {
		return
	}
	var done []keyspace.KeyRange
	for _, keyRange := range read.KeyRanges() {
		done = append(done, slices.DeleteFunc(keyRange.Outside(s.keyRanges()), func(b keyspace.KeyRange) bool { return s.lags(b.First) })...)
	}
	if len(done) > 0 {
		s.cursor = s.cursor.Share(keyspace.Full().Outside(done))
		s.Pin()
	}
}
