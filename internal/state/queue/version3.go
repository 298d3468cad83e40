package queue

import (
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/varint"
)

// Flags in the sharding header of a queue's encoded state.
const (
	isByKey = 1 << iota
	isPending
	isDeleting
	isByPosition
)

// appendTo appends the sharding header (format version 3) that precedes the encoded state of a shard. It
// appends nothing for an unsharded queue.
func (l *Layout) appendTo(b []byte) []byte {
	if !l.IsSharded() {
		return b
	}
	flags := byte(0)
	if l.ByKey {
		flags |= isByKey
	}
	if l.ByPosition {
		flags |= isByPosition
	}
	if l.Pending {
		flags |= isPending
	}
	if l.Deleting {
		flags |= isDeleting
	}
	b = append(b, version3, flags, byte(l.Number), byte(l.Of), byte(len(l.Seeds)))
	b = binary.AppendUvarint(binary.AppendUvarint(b, l.LayoutID), l.Revision)
	for _, seed := range l.Seeds {
		b = append(binary.AppendUvarint(b, uint64(len(seed))), seed...)
	}
	return b
}

// loadLayout decodes the sharding header of a queue's encoded state, and returns the bytes that follow it. It
// first skips the header for pauses and resets (format version 4), if there is one. The returned Layout.Seeds
// alias b.
func loadLayout(b []byte) (l Layout, state []byte, ok bool) {
	if _, b, ok = loadControl(b); !ok || len(b) == 0 || b[0] != version3 {
		return l, b, ok
	}
	in := varint.Scanner{Rest: b[1:]}
	head := in.Take(4)
	if l.LayoutID, l.Revision = in.Uvarint(), in.Uvarint(); in.Bad {
		return l, nil, false
	}
	flags, seeds := head[0], int(head[3])
	l.Part = Part{int(head[1]), int(head[2])}
	l.ByKey, l.Pending, l.Deleting = flags&isByKey != 0, flags&isPending != 0, flags&isDeleting != 0
	l.ByPosition = flags&isByPosition != 0
	for range seeds {
		l.Seeds = append(l.Seeds, in.Take(in.Uvarint()))
	}
	known := flags&^(isByKey|isPending|isDeleting|isByPosition) == 0 && (l.ByKey || !l.ByPosition)
	return l, in.Rest, !in.Bad && known && l.IsSharded() && l.Valid() && (seeds == 0 || seeds == l.Of-1)
}

// LayoutOf returns the sharding metadata of a queue's stored state, or the zero Layout if the queue is
// unsharded or the state is malformed.
func LayoutOf(stored []byte) Layout {
	if l, _, ok := loadLayout(stored); ok {
		return l
	}
	return Layout{}
}

// appendDeletion stores Layout.Deleting for an unsharded queue, which has no sharding header.
func appendDeletion(b []byte, s *State, _ moment) []byte {
	if s.Deleting && !s.IsSharded() {
		return append(b, isDeleting)
	}
	return b
}

func loadDeletion(in *varint.Scanner, s *State, _ moment) {
	in.Bad = in.Uvarint() != isDeleting || in.Bad || s.IsSharded()
	s.Deleting = true
}
