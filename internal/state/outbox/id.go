package outbox

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"math"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/state/keyindex"
)

// ID identifies an effect among all effects of one state store, and orders them (T6). The zero ID precedes all
// others.
type ID struct {
	// Version is the version of the effect's entry in the state store.
	Version keyindex.Version
	// Index is the effect's index in the entry, after the reordering of steps.
	Index uint32
}

// Compare returns -1, 0 or +1 if id precedes, equals or follows other.
func (id ID) Compare(other ID) int {
	return cmp.Or(id.Version.Compare(other.Version), cmp.Compare(id.Index, other.Index))
}

func (id ID) String() string {
	return fmt.Sprintf("%d.%d.%d", id.Version.Epoch, id.Version.Offset, id.Index)
}

// appendID appends the encoding of an ID relative to a base.
func appendID(b []byte, id, base ID) []byte {
	b = varint.AppendDifference(b, uint64(id.Version.Epoch), uint64(base.Version.Epoch))
	b = varint.AppendDifference(b, uint64(id.Version.Offset), uint64(base.Version.Offset))
	return binary.AppendUvarint(b, uint64(id.Index))
}

func takeID(in *varint.Scanner, base ID) (id ID) {
	id.Version.Epoch = ident.Epoch(in.Difference(uint64(base.Version.Epoch)))
	id.Version.Offset = ident.Offset(in.Difference(uint64(base.Version.Offset)))
	index := in.Uvarint()
	if index >= MaxEffects {
		fail(in)
	}
	id.Index = uint32(index)
	return id
}

func appendIDs(b []byte, list []ID) []byte {
	b = binary.AppendUvarint(b, uint64(len(list)))
	var previous ID
	for _, id := range list {
		b, previous = appendID(b, id, previous), id
	}
	return b
}

func takeIDs(in *varint.Scanner) (list []ID) {
	var previous ID
	for range takeCount(in, math.MaxInt) {
		previous = takeID(in, previous)
		list = append(list, previous)
	}
	return list
}
