package logreader

import (
	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/batch"
	"github.com/quirelog/quire/internal/metadata/catalog"
	"github.com/quirelog/quire/internal/storage"
)

// RecentLoad samples the newest sampleRecords records of a range, and reads at most sampleBytes.
const (
	sampleRecords = 20_000
	sampleBytes   = 4 << 20
)

// Load is the key distribution of a range's recent writes.
type Load struct {
	// Positions maps key positions to bytes written. Keyless is the number of bytes in records without a key.
	Positions map[ident.Position]int
	Keyless   int
	// HotKey is the key with the most bytes, and Hot is that number of bytes.
	HotKey []byte
	Hot    int
}

// RecentLoad samples the newest records of a range. It returns an empty Load if they cannot be read.
func (s *Segments) RecentLoad(cr *catalog.Range) Load {
	end := s.Committed(cr).Offset
	from := max(firstLocal(cr), end-min(end, sampleRecords))
	batches, err := s.readRange(cr, from, storage.Limit{Bytes: sampleBytes, Records: sampleRecords}, readUncommitted)
	if err != nil {
		return Load{}
	}
	defer batches.Release()
	var records batch.Reader
	load := Load{Positions: map[ident.Position]int{}}
	for _, b := range batches.List {
		if records.Reset(b) != nil {
			return Load{}
		}
		if records.Header().Kind != batch.Data {
			continue // internal records do not count as load
		}
		for records.Next() {
			load.add(records.Record().Key, len(records.Record().Key)+len(records.Record().Value))
		}
	}
	return load
}

// Total returns the number of bytes in the sample.
func (l *Load) Total() int {
	n := l.Keyless
	for _, size := range l.Positions {
		n += size
	}
	return n
}

func (l *Load) add(key []byte, size int) {
	if key == nil {
		l.Keyless += size
		return
	}
	at := keyspace.PositionOf(key)
	l.Positions[at] += size
	if n := l.Positions[at]; n > l.Hot {
		l.HotKey, l.Hot = append(l.HotKey[:0], key...), n
	}
}
