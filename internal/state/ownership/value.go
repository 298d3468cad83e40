package ownership

import (
	"encoding/binary"
	"slices"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/status"
)

// MaxStores is the number of state stores that a Placement can name.
const MaxStores = 64

// Role is the kind of value that is stored for a group or queue: its state, a pointer to the state, or a step of a move
// or deletion. FORMAT.md describes the encodings.
type Role byte

// Each role except Resident is stored as the byte after the header. No encoded group or queue starts with one of
// these bytes, so an older release reports such a value as corrupt instead of misreading it.
const (
	// Resident is a state that is stored in the directory itself.
	Resident Role = 0
	// Pointer is a directory entry that names the store which hosts the state. Until that store has its own copy,
	// the pointer also holds the state.
	Pointer Role = 0xf0
	// Hosted is a state in a store other than the directory.
	Hosted Role = 0xf1
	// Leaving replaces a hosted state that moves to another store. It holds the final state.
	Leaving Role = 0xf2
	// Deleting replaces a hosted state that is being deleted.
	Deleting Role = 0xf3
)

// deltaMarker precedes the ID of the base in an encoded Value whose state is a delta.
const deltaMarker = 0xf4

// Placement identifies the state store, other than the directory, that hosts a group or queue, and the move that
// brought it there.
type Placement struct {
	// Store is the number of the store. In a Leaving value it is the destination.
	Store int
	// Lineage is drawn at random when the state leaves the directory. It distinguishes the state from leftovers of
	// a deleted group or queue with the same name.
	Lineage uint64
	// Generation increases with each move.
	Generation uint64
}

// Value is the decoded value of a group's or queue's key.
type Value struct {
	// Term counts the changes of ownership, and Serial makes every written value unique.
	Term, Serial uint64
	Role         Role
	// Placement is zero for a resident state.
	Placement
	// Base, if not 0, is the ID of a stored snapshot, and State is a delta from that snapshot; see statestore.ApplyDelta.
	Base uint64
	// State is the encoded group or queue. It is empty in a Deleting value, and may be empty in a Pointer.
	State []byte
}

// Append appends the encoding of v to b.
func (v *Value) Append(b []byte) []byte {
	const maxHeaderBytes = 5*binary.MaxVarintLen64 + 3
	b = slices.Grow(b, maxHeaderBytes+len(v.State))
	b = binary.AppendUvarint(binary.AppendUvarint(b, v.Term), v.Serial)
	if v.Role != Resident {
		b = append(b, byte(v.Role), byte(v.Store))
		b = binary.AppendUvarint(binary.AppendUvarint(b, v.Lineage), v.Generation)
	}
	if v.Base != 0 {
		b = binary.AppendUvarint(append(b, deltaMarker), v.Base)
	}
	return append(b, v.State...)
}

// ParseValue decodes a stored value. The result's State aliases b.
func ParseValue(b []byte) (v Value, err error) {
	in := varint.Scanner{Rest: b}
	v.Term, v.Serial = in.Uvarint(), in.Uvarint()
	if len(in.Rest) > 0 && Role(in.Rest[0]) >= Pointer && Role(in.Rest[0]) <= Deleting {
		if head := in.Take(2); !in.Bad {
			v.Role, v.Store = Role(head[0]), int(head[1])
		}
		v.Lineage, v.Generation = in.Uvarint(), in.Uvarint()
	}
	if len(in.Rest) > 0 && in.Rest[0] == deltaMarker {
		in.Take(1)
		v.Base = in.Uvarint()
		in.Bad = in.Bad || v.Base == 0
	}
	if in.Bad || v.Store >= MaxStores || v.Role == Pointer && v.Store == 0 {
		return Value{}, status.New(status.DataCorrupt, "the stored state of a group or queue has an invalid header")
	}
	v.State = in.Rest
	return v, nil
}

// Continues reports whether v, a value in the store that a directory pointer names, is the state that the pointer
// refers to and not a leftover of an earlier move. v's generation is greater than the pointer's if the state is moving
// again, or if a backup copied v later than the pointer.
func (v *Value) Continues(pointer Placement) bool {
	return v.Role > Pointer && v.Lineage == pointer.Lineage && v.Generation >= pointer.Generation
}
