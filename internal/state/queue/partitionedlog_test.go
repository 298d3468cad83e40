package queue

import (
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// partitionedLog holds the key of each record of each partition. Partition i is range i+1.
type partitionedLog [][]string

// kafkaLog returns a log in which each of four keys has 40 records in each of two partitions, whatever its hash is.
func kafkaLog() partitionedLog {
	l := make(partitionedLog, 5)
	for range 40 {
		for i, key := range []string{"a", "b", "c", "d"} {
			l[i], l[i+1] = append(l[i], key), append(l[i+1], key)
		}
	}
	return l
}

func (l partitionedLog) Partitioned() bool { return true }

func (l partitionedLog) KeyRangeOf(id ident.RangeID) (keyspace.KeyRange, bool) {
	if id == 0 {
		return keyspace.KeyRange{}, false
	}
	return keyspace.Part(int(id)-1, len(l)), true
}

func (l partitionedLog) start() cursors.Cursor {
	var c cursors.Cursor
	for i := range l {
		c.Entries = append(c.Entries, cursors.Entry{KeyRange: keyspace.Part(i, len(l)), Place: cursors.Place{Range: ident.RangeID(i + 1), Epoch: 1}})
	}
	return c
}

// read advances each entry of the cursor by up to 16 offsets. Like a broker, it rejects an entry outside its range.
func (l partitionedLog) read(from cursors.Cursor) (FetchResult, error) {
	res := FetchResult{Start: from, From: from.Encode(), Next: cursors.Cursor{Entries: slices.Clone(from.Entries)}, AtEnd: true}
	for i := range res.Next.Entries {
		e := &res.Next.Entries[i]
		keyRange, assigned := l.KeyRangeOf(e.Place.Range)
		if !assigned {
			continue
		}
		if both, _ := keyRange.Intersect(e.KeyRange); both != e.KeyRange {
			return res, fmt.Errorf("the cursor entry %v is outside range %d", e.KeyRange, e.Place.Range)
		}
		keys := l[e.Place.Range-1]
		for end := min(int(e.Place.Offset)+16, len(keys)); int(e.Place.Offset) < end; e.Place.Offset++ {
			if key := []byte(keys[e.Place.Offset]); e.KeyRange.Contains(cursors.Position(keyRange, key, e.Place.Offset)) {
				place := keyindex.Place{Range: e.Place.Range, Offset: e.Place.Offset}
				res.Records = append(res.Records, FetchedRecord{Place: place, Key: uint64(keyspace.PositionOf(key)), Epoch: 1})
			}
		}
		res.AtEnd = res.AtEnd && int(e.Place.Offset) == len(keys)
	}
	return res, nil
}

// work reads once, and then claims and acknowledges the ready records. It returns them.
func (l partitionedLog) work(s *State) (done []keyindex.Place, err error) {
	s.MaxPerKey = 4
	from, _, _ := s.ReadFrom(true)
	res, err := l.read(from)
	if err == nil {
		s.Ingest(1, res)
	}
	for _, lease := range s.Claim(1, 100, time.Minute, anything) {
		s.Ack(1, lease)
		done = append(done, lease.Place)
	}
	s.Store(nil, 1, day)
	s.MarkDurable()
	return done, err
}
