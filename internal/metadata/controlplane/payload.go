package controlplane

import (
	"encoding/binary"
	"iter"
	"maps"

	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/metadata/multiraft"
	"github.com/quirelog/quire/status"
)

// payloadVersion is the format version of a Raft group's snapshot, which consists of the idempotency tokens of
// recently applied commands followed by the state machine's data.
const payloadVersion = 1

// maxTokens is the size of a group's deduplication window. A command that is retried after this many other
// commands is applied again.
const maxTokens = 4096

// tokens holds the idempotency tokens of recently applied commands (C2). It is part of the replicated state,
// because all members must reject the same duplicates.
type tokens struct {
	ring []multiraft.Token // once full, the oldest is at index next
	next int
	seen map[multiraft.Token]bool
}

func newTokens() tokens { return tokens{seen: map[multiraft.Token]bool{}} }

func (t *tokens) add(k multiraft.Token) {
	t.seen[k] = true
	if len(t.ring) < maxTokens {
		t.ring = append(t.ring, k)
		return
	}
	delete(t.seen, t.ring[t.next])
	t.ring[t.next] = k
	if t.next = (t.next + 1) % maxTokens; t.next == 0 {
		// A Go map keeps growing under deletions and insertions, even if its size is constant.
		t.seen = maps.Collect(maps.All(t.seen))
	}
}

// encode returns the start of a snapshot: the version and the tokens, oldest first.
func (t *tokens) encode() []byte {
	b := make([]byte, 0, 4+len(t.ring)*len(multiraft.Token{}))
	b = append(b, payloadVersion)
	b = binary.AppendUvarint(b, uint64(len(t.ring)))
	for i := range t.ring {
		k := &t.ring[(t.next+i)%len(t.ring)]
		b = append(b, k[:]...)
	}
	return b
}

// payload returns a group's encoded snapshot as a sequence of pieces. The state is captured at the time of the
// call, and another goroutine may consume the sequence.
func payload(t *tokens, m Machine) iter.Seq[[]byte] {
	head, chunks := t.encode(), m.Snapshot()
	return func(yield func([]byte) bool) {
		b := head
		for c := range chunks {
			b = binary.AppendUvarint(b, uint64(len(c)))
			b = append(b, c...)
			if len(b) >= pieceBytes {
				if !yield(b) {
					return
				}
				b = nil
			}
		}
		if len(b) > 0 {
			yield(b)
		}
	}
}

// openPayload restores m from a snapshot encoded by payload, and returns the snapshot's tokens.
func openPayload(b []byte, m Machine) (tokens, error) {
	t := newTokens()
	if len(b) > 0 && b[0] > payloadVersion {
		return t, status.New(status.DataNewer, "snapshot has version %d, but this program supports up to version %d", b[0], payloadVersion)
	}
	if len(b) == 0 || b[0] == 0 {
		return t, status.New(status.DataCorrupt, "raft snapshot of %d bytes has no valid version", len(b))
	}
	s := varint.Scanner{Rest: b[1:]}
	n := s.Uvarint()
	if n > maxTokens {
		return t, status.New(status.DataCorrupt, "raft snapshot has %d idempotency tokens, maximum is %d", n, maxTokens)
	}
	for range n {
		var k multiraft.Token
		copy(k[:], s.Take(uint64(len(k))))
		if s.Bad || t.seen[k] {
			return t, status.New(status.DataCorrupt, "the raft snapshot's list of idempotency tokens is truncated or has a duplicate")
		}
		t.add(k)
	}
	err := m.Restore(func(yield func([]byte) bool) {
		for len(s.Rest) > 0 {
			if c := s.Take(s.Uvarint()); s.Bad || !yield(c) {
				return
			}
		}
	})
	if err == nil && s.Bad {
		err = status.New(status.DataCorrupt, "snapshot ends in the middle of a chunk")
	}
	return t, err
}
