package queue

import (
	"encoding/binary"

	"github.com/quirelog/quire/internal/base/varint"
)

// Flags in the header that stores a queue's pause and reset state.
const (
	isPaused = 1 << iota
	isSuspended
	isSweeping
)

// appendHeaders appends the optional headers of a queue's encoded state: one with its sections (format version 5), one
// for pauses and resets (format version 4), then one for sharding (format version 3).
func (s *State) appendHeaders(b []byte, at moment) []byte {
	return s.Layout.appendTo(s.Control.appendTo(appendSections(b, sections(), s, at)))
}

// appendTo appends the header that stores a queue's pause and reset state (format version 4). It appends
// nothing for a queue that is not paused and was never reset.
func (c *Control) appendTo(b []byte) []byte {
	flags := flagIf(c.Paused, isPaused) | flagIf(c.suspended, isSuspended) | flagIf(c.Sweeping, isSweeping)
	if flags == 0 && c.Generation == 0 && c.committed == 0 {
		return b
	}
	b = append(b, version4, flags)
	b = binary.AppendUvarint(binary.AppendUvarint(b, c.Generation), c.committed)
	b = append(binary.AppendUvarint(b, uint64(len(c.target))), c.target...)
	b = binary.AppendUvarint(b, uint64(len(c.resets)))
	for _, r := range c.resets {
		for _, n := range []uint64{r.id, r.effect.Skipped, r.effect.Repeated, r.effect.Leased, uint64(flagIf(r.effect.Estimated, 1))} {
			b = binary.AppendUvarint(b, n)
		}
	}
	return b
}

func flagIf(set bool, flag byte) byte {
	if set {
		return flag
	}
	return 0
}

// loadControl decodes the header that stores a queue's pause and reset state (format version 4), if there is
// one, and returns the bytes that follow it. It first skips the sections.
func loadControl(b []byte) (c Control, rest []byte, ok bool) {
	if _, b, ok = splitSections(b); !ok || len(b) == 0 || b[0] != version4 {
		return c, b, ok
	}
	in := varint.Scanner{Rest: b[1:]}
	flags := in.Uvarint()
	c.Paused, c.suspended, c.Sweeping = flags&isPaused != 0, flags&isSuspended != 0, flags&isSweeping != 0
	c.Generation, c.committed = in.Uvarint(), in.Uvarint()
	c.target = string(in.Take(in.Uvarint()))
	n := in.Uvarint()
	for range min(n, maxRememberedResets) {
		c.resets = append(c.resets, committedReset{in.Uvarint(), Effect{in.Uvarint(), in.Uvarint(), in.Uvarint(), in.Uvarint() != 0}})
	}
	return c, in.Rest, !in.Bad && flags&^(isPaused|isSuspended|isSweeping) == 0 && n <= maxRememberedResets
}
