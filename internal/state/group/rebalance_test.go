package group

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/quirelog/quire/internal/base/ident"
	"github.com/quirelog/quire/internal/base/keyspace"
	"github.com/quirelog/quire/internal/format/cursors"
)

// assigned lets all members acknowledge their assignments and returns the owner of each cursor entry.
func (s *State) assigned(t *testing.T) []uint64 {
	t.Helper()
	for range 3 {
		for _, m := range s.Members() {
			if _, _, err := s.Heartbeat(0, m.ID, m.Generation); err != nil {
				t.Fatal(err)
			}
		}
	}
	by := make([]uint64, len(s.cursor.Entries))
	for i := range s.cursor.Entries {
		for _, m := range s.Members() {
			if len(s.cursor.Entries[i].KeyRange.Within(m.Owned())) > 0 {
				by[i] = m.ID
			}
		}
	}
	return by
}

// spread returns a cursor for a topic with the given number of ranges, at most 64.
func spread(entries int) cursors.Cursor {
	at := cursors.Cursor{Topic: topic}
	for i := range ident.Position(entries) {
		const width = 1 << 58
		keyRange := keyspace.KeyRange{First: i * width, Last: i*width + width - 1}
		at.Entries = append(at.Entries, cursors.Entry{KeyRange: keyRange, Place: cursors.Place{Range: ident.RangeID(i + 1)}})
	}
	return at
}

// A joining member takes its share from the others, and a leaving member's keys go to the others. No other keys
// move.
func TestRebalanceMovesFewKeyRanges(t *testing.T) {
	// Up to two more key ranges may move, because part boundaries differ from those of the cursor's entries.
	const entries, most, more = 64, 8, 2
	s := New(spread(entries))
	var before []uint64
	step := func(id, part uint64) {
		after := s.assigned(t)
		moved := uint64(0)
		for i := range before {
			if before[i] != after[i] {
				moved++
			}
		}
		if moved > part+more {
			t.Errorf("%d of %d key ranges moved for member %d, whose fair share is %d", moved, entries, id, part)
		}
		before = after
	}
	for id := uint64(1); id <= most; id++ {
		if _, err := s.Join(0, id, "", session); err != nil {
			t.Fatal(err)
		}
		step(id, entries/id)
	}
	for id := uint64(1); id < most; id++ {
		s.Leave(id)
		step(id, (entries+most-id)/(most-id+1))
	}
}

// In a topic with one range, all members get equal shares.
func TestOneRangeIsSharedByAll(t *testing.T) {
	for _, members := range []int{2, 3, 7, 8, 50, 300} {
		s := New(cursors.Cursor{Topic: topic, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 1}}}})
		for id := range uint64(members) {
			if _, err := s.Join(0, id+1, "", session); err != nil {
				t.Fatal(err)
			}
		}
		s.assigned(t)
		all, least, most := 0.0, 1.0, 0.0
		for _, m := range s.Members() {
			share := 0.0
			for _, b := range m.Owned() {
				share += float64(b.Last-b.First) / (1 << 64)
			}
			all, least, most = all+share, min(least, share), max(most, share)
		}
		if all < 0.999 || most > 1.4*least {
			t.Errorf("%d members share %.3f of the topic, from %.4f to %.4f each", members, all, least, most)
		}
	}
}

// A range that fits in one member's share gets a single owner, so that it is read without copying, regardless
// of when the members joined.
func TestRangesStayWholeWhereTheyFit(t *testing.T) {
	const ranges = 16
	s := New(spread(ranges))
	s.cursor.Entries[ranges-1].KeyRange.Last = keyspace.Full().Last
	for i := range s.cursor.Entries { // equal widths
		const width = 1 << 60
		s.cursor.Entries[i].KeyRange = keyspace.KeyRange{First: ident.Position(i) * width, Last: ident.Position(i)*width + width - 1}
	}
	for members := 1; members <= 8; members++ {
		if _, err := s.Join(0, uint64(members), "", session); err != nil {
			t.Fatal(err)
		}
		s.assigned(t)
		whole := 0
		for _, m := range s.Members() {
			for i := range s.cursor.Entries {
				if m.ownsAll(s.cursor.Entries[i].KeyRange) {
					whole++
				}
			}
		}
		if want := ranges / members * members; whole != want {
			t.Errorf("%d members read %d of %d ranges as a whole, want %d", members, whole, ranges, want)
		}
	}
}

func TestFullGroupRejectsJoin(t *testing.T) {
	s := New(spread(1))
	for id := range uint64(MaxMembers) {
		s.members = append(s.members, &Member{ID: id + 1})
	}
	if _, err := s.Join(0, MaxMembers+1, "", session); !errors.Is(err, ErrFull) {
		t.Error(err)
	}
	if _, err := s.Join(0, MaxMembers, "", session); err != nil {
		t.Errorf("Join of an existing member: %v", err)
	}
}

// BenchmarkLeaveAndJoin replaces one member of a full group.
func BenchmarkLeaveAndJoin(b *testing.B) {
	s := New(spread(64))
	id, now := uint64(0), time.Second
	join := func() {
		id++
		if _, err := s.Join(now, id, "", session); err != nil {
			b.Fatal(err)
		}
	}
	for range MaxMembers { // all at once
		join()
	}
	for b.Loop() {
		s.Leave(id)
		now += time.Second
		join()
	}
}

// The first release could store a state in which two members wait for each other at the start of a merged range. Each must get its
// keys, which it can now read without the other.
func TestLegacyDeadlockedStateRecovers(t *testing.T) {
	at := spread(2)
	at.Entries[1].KeyRange.Last = keyspace.Full().Last
	for i := range at.Entries {
		at.Entries[i].Place = cursors.Place{Range: 9, Epoch: ident.Epoch(i + 1)}
	}
	token := at.Encode()
	stored := append(append(binary.AppendUvarint([]byte{version1}, uint64(len(token))), token...), 2)
	for i, e := range at.Entries {
		stored = append(stored, byte(i+1), 1, 100, 0) // the ID, the generation, the session timeout and an empty name
		for range 2 {                                 // owned and assigned
			stored = binary.LittleEndian.AppendUint64(append(stored, 1), uint64(e.KeyRange.First))
			stored = binary.LittleEndian.AppendUint64(stored, uint64(e.KeyRange.Last))
		}
	}
	s, err := Load(stored, 0)
	if err != nil {
		t.Fatal(err)
	}
	for i, m := range s.Members() {
		if want := at.Entries[i].KeyRange; !slices.Equal(m.Owned(), []keyspace.KeyRange{want}) {
			t.Errorf("member %d owns %v, want %v", m.ID, m.Owned(), want)
		}
	}
	s.Advance(s.Cursor())
	s.assigned(t)
	graph := cursors.Graph{Next: 10, Ranges: []cursors.Range{{ID: 9, KeyRange: keyspace.Full(), First: 1}}}
	for _, m := range s.Members() {
		if share := s.Assignment(m); len(graph.Parts(&share)) == 0 {
			t.Errorf("member %d has nothing to read in %+v", m.ID, share)
		}
	}
}

// A stalled member is left with one part, and the others take over the rest without giving up their own keys.
func TestLaggingMemberIsOffloaded(t *testing.T) {
	s := New(cursors.Cursor{Topic: topic, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 1, Epoch: 1}}}})
	for id := range uint64(4) {
		if _, err := s.Join(0, id+1, "", session); err != nil {
			t.Fatal(err)
		}
	}
	s.assigned(t)
	before := slices.Clone(s.Find(2).Owned())
	end := cursors.Cursor{Topic: topic, Entries: []cursors.Entry{{KeyRange: keyspace.Full(), Place: cursors.Place{Range: 1, Epoch: 1, Offset: 100}}}}
	for range 5 {
		if behind, _ := s.OffloadLagging(end); !behind {
			t.Fatal("OffloadLagging found no lagging member")
		}
		s.assigned(t)
		for _, m := range s.Members() {
			if m.ID == 1 {
				continue
			}
			share := s.Assignment(m)
			for i := range share.Entries {
				if e := &share.Entries[i]; !e.Unassigned() {
					e.Place.Offset = 100
				}
			}
			if err := s.Commit(m, share); err != nil {
				t.Fatal(err)
			}
		}
	}
	if slow := s.Find(1).Owned(); len(slow) != 1 || slow[0] != part(0, s.parts) {
		t.Errorf("lagging member still owns %v", slow)
	}
	for _, b := range before {
		if !slices.Equal(b.Within(s.Find(2).Owned()), []keyspace.KeyRange{b}) {
			t.Errorf("member 2 has lost a part of %v", b)
		}
	}
	// Once all members keep up, their shares become equal again.
	if !s.ResetBalance() {
		t.Error("ResetBalance reported no change for an uneven assignment")
	}
	s.assigned(t)
	for _, m := range s.Members() {
		if s.Parts(m) != s.parts/4 {
			t.Errorf("member %d has %d of %d parts", m.ID, s.Parts(m), s.parts)
		}
	}
	if s.ResetBalance() {
		t.Error("ResetBalance changed an even assignment")
	}
}
