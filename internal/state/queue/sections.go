package queue

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/varint"
)

// section is an optional part of a stored state (format version 5). Each has its own tag, so a feature can add one without
// a new version, and a queue that does not use the feature stores nothing for it.
type section struct {
	tag uint64
	// append appends the section's contents to b, or nothing if there are none. That must be so until all nodes know the tag.
	append func(b []byte, s *State, at moment) []byte
	// load decodes the contents once the rest of the state, including its records and leases, has been loaded. It sets
	// in.Bad if they are invalid.
	load func(in *varint.Scanner, s *State, at moment)
}

// moment is one instant on the queue's clock and in cluster time. A deadline must be stored in cluster time.
type moment struct {
	now time.Duration
	day ident.Timestamp
}

// sections returns all sections, in the order of their tags. It is a function because they refer back to the codec.
func sections() []section {
	return []section{
		{tag: 1, append: appendSchedule, load: loadSchedule},
		{tag: 2, append: appendMarks, load: loadMarks},
		{tag: 3, append: appendLimits, load: loadLimits},
		{tag: 4, append: appendOverrides, load: loadOverrides},
		{tag: 5, append: appendLetterStores, load: loadLetterStores},
		{tag: 6, append: appendDueTimes, load: loadDueTimes},
		{tag: 7, append: appendDeletion, load: loadDeletion},
		{tag: 8, append: appendBackoffCap, load: loadBackoffCap},
		{tag: 9, append: appendErrors, load: loadErrors},
		{tag: 10, append: appendHeldKeys, load: loadHeldKeys},
		{tag: 11, append: appendFailing, load: loadFailing},
		{tag: 12, append: appendCanceledAttempts, load: loadCanceledAttempts},
	}
}

// appendSections appends the header with the sections, or nothing if all are empty.
func appendSections(b []byte, all []section, s *State, at moment) []byte {
	start := len(b)
	b = append(b, version5)
	for _, sec := range all {
		from := len(b)
		if b = sec.append(b, s, at); len(b) > from {
			var room [2 * binary.MaxVarintLen64]byte
			b = slices.Insert(b, from, binary.AppendUvarint(binary.AppendUvarint(room[:0], sec.tag), uint64(len(b)-from))...)
		}
	}
	if len(b) == start+1 {
		return b[:start]
	}
	return append(b, 0)
}

// splitSections returns the encoded sections of a state, and the bytes that follow their header.
func splitSections(b []byte) (encoded, rest []byte, ok bool) {
	if len(b) == 0 || b[0] != version5 {
		return nil, b, true
	}
	in := varint.Scanner{Rest: b[1:]}
	for in.Uvarint() != 0 {
		in.Take(in.Uvarint())
	}
	if in.Bad {
		return nil, nil, false
	}
	return b[1 : len(b)-len(in.Rest)-1], in.Rest, true
}

// loadSections decodes the result of splitSections. An unknown tag is an error, because the next write would drop its
// section.
func loadSections(encoded []byte, all []section, s *State, at moment) error {
	for in := (varint.Scanner{Rest: encoded}); len(in.Rest) > 0; {
		tag := in.Uvarint()
		contents := varint.Scanner{Rest: in.Take(in.Uvarint())}
		i := slices.IndexFunc(all, func(sec section) bool { return sec.tag == tag })
		if i < 0 {
			return fmt.Errorf("%w: section %d is unknown, repeated or out of order", ErrCorrupt, tag)
		}
		if all[i].load(&contents, s, at); contents.Bad || len(contents.Rest) > 0 {
			return fmt.Errorf("%w: section %d is truncated or invalid", ErrCorrupt, tag)
		}
		all = all[i+1:]
	}
	return nil
}
