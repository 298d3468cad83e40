package outbox

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/batch"
)

// AppliedKey is the key of the control record that stores a range's progress for one or more state stores.
// FORMAT.md describes its value.
const AppliedKey = "applied-effects"

const appliedVersion = 1

// Snapshot returns a control record with the progress for all state stores.
func (a *Applied) Snapshot() batch.Record {
	b := []byte{appliedVersion}
	for _, source := range slices.SortedFunc(maps.Keys(a.sources), func(x, y Source) int { return bytes.Compare(x[:], y[:]) }) {
		b = a.sources[source].append(b, source)
	}
	return batch.Record{Key: []byte(AppliedKey), Value: b}
}

// Record returns a control record that stores a mark. It is needed when the effects wrote no records, so that there is
// no batch to carry the mark. The caller appends the record and then calls Advance.
func (a *Applied) Record(m *Mark) batch.Record {
	return batch.Record{Key: []byte(AppliedKey), Value: a.sources[m.Source].with(m).append([]byte{appliedVersion}, m.Source)}
}

func (p progress) append(b []byte, source Source) []byte {
	b = binary.AppendUvarint(append(b, source[:]...), uint64(len(p.spans)))
	for _, s := range p.spans {
		b = appendID(binary.AppendUvarint(b, uint64(s.last)), s.id, ID{})
	}
	return appendIDs(b, p.held)
}

// Load replays the value of a record from Snapshot or Record. It replaces the progress for each state store that the
// record lists.
func (a *Applied) Load(value []byte) error {
	if len(value) == 0 || value[0] != appliedVersion {
		return fmt.Errorf("%w: the control record that tracks which transaction writes were applied is empty or has an unsupported version", ErrCorrupt)
	}
	for in := (varint.Scanner{Rest: value[1:]}); len(in.Rest) > 0; {
		var source Source
		copy(source[:], in.Take(uint64(len(source))))
		p := progress{spans: make([]span, takeCount(&in, math.MaxInt))}
		for i := range p.spans {
			p.spans[i] = span{ident.Position(in.Uvarint()), takeID(&in, ID{})}
			if i > 0 && p.spans[i].last <= p.spans[i-1].last {
				fail(&in)
			}
		}
		p.held = takeIDs(&in)
		if n := len(p.spans); in.Bad || n == 0 || p.spans[n-1].last != math.MaxUint64 || !slices.IsSortedFunc(p.held, ID.Compare) {
			return fmt.Errorf("%w: the control record that tracks which transaction writes were applied is malformed", ErrCorrupt)
		}
		a.set(source, p)
	}
	return nil
}
