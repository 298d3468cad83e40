package queue

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/lineage"
)

// readCheckpoint marks the start of one read from the log, so that the read can be undone. It holds the encoded
// cursor before the read and the sequence number of its first record.
type reading struct {
	from string
	turn uint64
}

// maxReadCheckpoints limits the number of checkpoints. At the limit, every second one is dropped.
const maxReadings = 16

// checkpointRead records that the records ingested next were read from the cursor from.
func (s *State) readAhead(from string) {
	if len(s.ahead) == maxReadings {
		for i := range maxReadings / 2 {
			s.ahead[i] = s.ahead[2*i]
		}
		s.ahead = s.ahead[:maxReadings/2]
	}
	s.ahead = append(s.ahead, reading{from, s.turn + 1})
}

// pinThrough drops the checkpoints up to r, whose state has changed. Neither the read that returned r nor any
// earlier read can be undone afterwards.
func (s *State) touch(r *record) {
	for len(s.ahead) > 0 && s.ahead[0].turn <= r.turn {
		s.ahead = s.ahead[1:]
	}
}

// Pin prevents ReleaseReadAhead from undoing any read made so far.
func (s *State) Pin() { s.ahead = nil }

// ReleaseReadAhead frees the memory of an idle queue. It undoes the most recent reads of which no record has
// been delivered, rewinding the cursor so that those records are read again on demand, and shrinks the maps and
// heaps to fit.
func (s *State) GiveBack(now time.Duration) error {
	if len(s.ahead) > 0 {
		first := s.ahead[0]
		from, err := lineage.Decode(first.from)
		if err != nil {
			return err
		}
		for s.last != nil && s.last.turn >= first.turn {
			s.Forget(s.last.place)
		}
		s.cursor, s.ahead = from, nil
	}
	s.records, s.lines = fitting(s.records), fitting(s.lines)
	s.verdicts.shrink(now)
	s.ready, s.timed = slices.Clip(slices.Clone(s.ready)), slices.Clip(slices.Clone(s.timed))
	return nil
}

// shrinkMap returns a copy of m without spare capacity.
func fitting[K comparable, V any](m map[K]V) map[K]V {
	fresh := make(map[K]V, len(m))
	maps.Copy(fresh, m)
	return fresh
}
