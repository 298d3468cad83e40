package queue

import (
	"maps"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/format/cursors"
)

// readCheckpoint marks the start of one read from the log, so that the read can be undone. It holds the encoded
// cursor before the read and the sequence number of its first record.
type readCheckpoint struct {
	from     string
	firstSeq uint64
}

// maxReadCheckpoints limits how many starting points of recent log reads a queue keeps in order to undo those
// reads. At the limit, every second one is dropped.
const maxReadCheckpoints = 16

// checkpointRead saves the cursor at which a read from the log started, so that the read can later be undone to
// free memory.
func (s *State) checkpointRead(from string) {
	if len(s.checkpoints) == maxReadCheckpoints {
		for i := range maxReadCheckpoints / 2 {
			s.checkpoints[i] = s.checkpoints[2*i]
		}
		s.checkpoints = s.checkpoints[:maxReadCheckpoints/2]
	}
	s.checkpoints = append(s.checkpoints, readCheckpoint{from, s.lastSeq + 1})
}

// pinThrough prevents the read that returned r, and all earlier reads, from being undone. It is called when r's
// state has changed, because reading r again would lose that change.
func (s *State) pinThrough(r *record) {
	for len(s.checkpoints) > 0 && s.checkpoints[0].firstSeq <= r.seq {
		s.checkpoints = s.checkpoints[1:]
	}
}

// Pin makes all reads so far final, so that ReleaseReadAhead cannot discard their records and rewind the
// cursor.
func (s *State) Pin() { s.checkpoints = nil }

// ReleaseReadAhead frees the memory of an idle queue. It undoes the most recent reads of which no record has
// been delivered, rewinding the cursor so that those records are read again on demand, and shrinks the maps and
// heaps to fit.
func (s *State) ReleaseReadAhead(now time.Duration) error {
	if len(s.checkpoints) > 0 {
		first := s.checkpoints[0]
		from, err := cursors.Decode(first.from)
		if err != nil {
			return err
		}
		for s.last != nil && s.last.seq >= first.firstSeq {
			s.Forget(s.last.place)
		}
		s.cursor, s.checkpoints = from, nil
	}
	s.records, s.keyChains = shrinkMap(s.records), shrinkMap(s.keyChains)
	s.acks.shrink(now)
	s.ready, s.timed = slices.Clip(slices.Clone(s.ready)), slices.Clip(slices.Clone(s.timed))
	return nil
}

// shrinkMap returns a copy of m without spare capacity.
func shrinkMap[K comparable, V any](m map[K]V) map[K]V {
	fresh := make(map[K]V, len(m))
	maps.Copy(fresh, m)
	return fresh
}
