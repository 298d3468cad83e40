package group

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/base/varint"
	"github.com/quirelog/quire/internal/format/cursors"
)

// ErrCorrupt is wrapped by the errors that Load returns for malformed input.
var ErrCorrupt = errors.New("corrupt consumer group state")

// version1 and version2 are the format versions, stored in the first byte of a state and described in
// FORMAT.md. The first release wrote version 1, which does not support members that share a range.
const (
	version1 = 1
	version2 = 2
	// pausedVersion is a byte that precedes the state of a paused group.
	pausedVersion = 3
	// transactionsVersion is the first byte of an optional header that lists each member's last transaction. The header
	// comes first in the encoding, before any other version byte.
	transactionsVersion = 4
	// binaryCursorVersion is a byte that precedes a state whose cursor is stored as bytes instead of base64.
	binaryCursorVersion = 5
)

// Append appends the group's persistent state to b. Heartbeat times are not stored, so every member gets a full
// session timeout after Load.
//
// The cursor is stored as raw bytes, so that successive encodings differ only where the state has changed. In base64, a position
// that grows by one byte changes all later characters.
func (s *State) Append(b []byte) []byte {
	if b = s.appendTransactions(b); s.paused {
		b = append(b, pausedVersion)
	}
	token, _ := base64.RawURLEncoding.DecodeString(s.cursor.Encode()) // a token is valid base64
	b = append(b, binaryCursorVersion, version2)
	b = append(binary.AppendUvarint(b, uint64(len(token))), token...)
	b = binary.AppendUvarint(b, uint64(len(s.members)))
	for _, m := range s.members {
		b = binary.AppendUvarint(b, m.ID)
		b = binary.AppendUvarint(b, m.Generation)
		b = binary.AppendUvarint(b, uint64(m.Session/time.Millisecond))
		b = append(binary.AppendUvarint(b, uint64(len(m.Name))), m.Name...)
		b = appendKeyRanges(b, m.owned)
		if slices.Equal(m.assigned, m.owned) {
			b = append(b, 0)
			continue
		}
		b = appendKeyRanges(append(b, 1), m.assigned)
	}
	return binary.AppendUvarint(b, uint64(s.parts))
}

// appendKeyRanges encodes keyRanges. Most boundaries come from repeatedly halving the keyspace and so end in
// many zero bits. Version 2 reverses the bits to get short varints.
func appendKeyRanges(b []byte, keyRanges []keyspace.KeyRange) []byte {
	b = binary.AppendUvarint(b, uint64(len(keyRanges)))
	for _, keyRange := range keyRanges {
		b = binary.AppendUvarint(b, bits.Reverse64(uint64(keyRange.First)))
		b = binary.AppendUvarint(b, bits.Reverse64(uint64(keyRange.Last)+1))
	}
	return b
}

// Load decodes a state written by Append, or by an earlier release.
func Load(b []byte, now time.Duration) (*State, error) {
	s, err := load(b, now)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// LoadOrRepair is like Load, but also accepts a state whose cursor is intact and whose members cannot be decoded. It
// then returns a group without members, and reports the repair. The cursor has a checksum of its own.
func LoadOrRepair(b []byte, now time.Duration) (s *State, repaired bool, err error) {
	if s, err = load(b, now); s == nil || err == nil {
		return s, false, err
	}
	s.members, s.parts = nil, 0
	return s, true, nil
}

// load decodes a state. If only the data after the cursor is corrupt, it returns the partial state with the error.
func load(b []byte, now time.Duration) (*State, error) {
	last, b := loadTransactions(b)
	b, paused := bytes.CutPrefix(b, []byte{pausedVersion})
	b, binaryCursor := bytes.CutPrefix(b, []byte{binaryCursorVersion})
	in := varint.Scanner{Rest: b}
	v := in.Take(1)
	if in.Bad || v[0] != version1 && v[0] != version2 {
		return nil, fmt.Errorf("%w: truncated header or unsupported version", ErrCorrupt)
	}
	version := v[0]
	token := in.Take(in.Uvarint())
	if binaryCursor {
		token = base64.RawURLEncoding.AppendEncode(nil, token)
	}
	at, err := cursors.Decode(string(token))
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	s := New(at)
	s.paused = paused
	for n := in.Uvarint(); n > 0 && !in.Bad && len(s.members) < MaxMembers; n-- {
		m := &Member{ID: in.Uvarint(), Generation: in.Uvarint(), Session: time.Duration(in.Uvarint()) * time.Millisecond, lastSeen: now}
		m.Name, m.last = string(in.Take(in.Uvarint())), last[m.ID]
		m.owned = readKeyRanges(&in, version)
		if m.assigned = m.owned; version == version1 || in.Uvarint() != 0 {
			m.assigned = readKeyRanges(&in, version)
		}
		m.tenure = loadedTenure(m)
		s.members = append(s.members, m)
	}
	if version == version2 {
		s.parts = int(min(in.Uvarint(), cursors.MaxEntries))
	}
	if in.Bad || len(in.Rest) > 0 || s.parts&(s.parts-1) != 0 {
		return s, fmt.Errorf("%w: the member list or the number of shares per range is truncated, invalid or followed by extra bytes", ErrCorrupt)
	}
	return s, nil
}

func readKeyRanges(in *varint.Scanner, version byte) (keyRanges []keyspace.KeyRange) {
	for n := in.Uvarint(); n > 0 && !in.Bad; n-- {
		if version == version2 {
			keyRanges = append(keyRanges, keyspace.KeyRange{
				First: ident.Position(bits.Reverse64(in.Uvarint())), Last: ident.Position(bits.Reverse64(in.Uvarint()) - 1),
			})
			continue
		}
		b := in.Take(16)
		if in.Bad {
			return nil
		}
		keyRanges = append(keyRanges, keyspace.KeyRange{
			First: ident.Position(binary.LittleEndian.Uint64(b)), Last: ident.Position(binary.LittleEndian.Uint64(b[8:])),
		})
	}
	return keyRanges
}
