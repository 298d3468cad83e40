package outbox

import (
	"cmp"
	"fmt"

	"github.com/quirelog/quire/internal/state/keyindex"
)

// ID identifies an effect among all effects of one state store, and orders them (T6). The zero ID precedes all
// others.
type ID struct {
	// Version is the version of the effect's entry in the state store.
	Version keyindex.Version
	// Index is the effect's index in the entry.
	Index uint32
}

// Compare returns -1, 0 or +1 if id precedes, equals or follows other.
func (id ID) Compare(other ID) int {
	return cmp.Or(id.Version.Compare(other.Version), cmp.Compare(id.Index, other.Index))
}

func (id ID) String() string {
	return fmt.Sprintf("%d.%d.%d", id.Version.Epoch, id.Version.Offset, id.Index)
}
